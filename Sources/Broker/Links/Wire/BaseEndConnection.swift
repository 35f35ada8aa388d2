import Primitives

/// The socket and the life cycle of an `EndConnection`, which are the same in every protocol.
package class BaseEndConnection {
    enum Phase { case opening, open, closing, closed }

    package let uri: LinkURI
    let context: LinkContext
    /// Nil once the connection is closing, because the link expects no more reports.
    private(set) var owner: (any LinkConnectionOwner)?
    var socket: (any LinkSocket)?
    var phase = Phase.opening
    var lastSent: Instant
    var lastReceived: Instant
    private(set) var isReading = true
    private var onClosed: (() -> Void)?
    var deliveries: [LinkMessage] = []
    var confirms: [TargetAnswer] = []

    init(to uri: LinkURI, _ context: LinkContext, owner: any LinkConnectionOwner) {
        self.uri = uri
        self.context = context
        self.owner = owner
        lastSent = context.now
        lastReceived = context.now
    }

    func setReading(_ isOn: Bool) {
        guard isOn != isReading else { return }
        isReading = isOn
        lastReceived = context.now
        socket?.setReading(isOn)
    }

    /// Returns whether the caller has to ask the broker to close. A connection that is not open ends at once.
    func beginClosing(then done: @escaping () -> Void) -> Bool {
        guard phase == .open else {
            abort()
            done()
            return false
        }
        phase = .closing
        owner = nil
        onClosed = done
        setReading(true)
        return true
    }

    func abort() {
        socket.take()?.close()
        phase = .closed
        owner = nil
        onClosed.take()?()
    }
}

extension EndConnection where Self: BaseEndConnection {
    func fail(_ reason: String) {
        let owner = owner
        abort()
        owner?.failed(self, reason)
    }
}
