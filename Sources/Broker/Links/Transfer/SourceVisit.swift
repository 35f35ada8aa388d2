import Gateway
import Logging
import Primitives

/// Connects to the source of a link that is not running, sends some requests, and disconnects.
final class SourceVisit: LinkConnectionOwner {
    typealias Requests = (LinkConnection, _ done: @escaping () -> Void) -> Void

    private let id: LinkID
    private let name: String
    private let risk: String
    private let requests: Requests
    private let context: LinkContext
    private var untriedURIs: ArraySlice<LinkURI>
    private var connection: LinkConnection?
    private var done: (() -> Void)?
    private var closeDeadline: Instant?

    /// - Parameters:
    ///   - name: the name of the connection.
    ///   - risk: what the log says if the source cannot be reached.
    init(
        _ id: LinkID, to uris: [LinkURI], name: String, risk: String, _ context: LinkContext,
        requests: @escaping Requests, done: @escaping () -> Void
    ) {
        self.id = id
        self.name = name
        self.risk = risk
        self.requests = requests
        self.context = context
        self.done = done
        untriedURIs = uris[...]
        connect()
    }

    private func connect() {
        connection = untriedURIs.popFirst().map { LinkConnection(to: $0, name: name, context, owner: self) }
    }

    func tick() {
        connection?.tick()
        if let closeDeadline, context.now > closeDeadline { abort() }
    }

    func abort() {
        connection.take()?.abort()
        done.take()?()
    }

    func opened(_: any EndConnection) {
        guard let connection else { return }
        requests(connection) { [self] in
            closeDeadline = context.now + .seconds(2)
            connection.close { [self] in done.take()?() }
        }
    }

    func failed(_ connection: any EndConnection, _ reason: String) {
        guard untriedURIs.isEmpty else { return connect() }
        context.gateway.logger.warning("\(risk) at \(connection.uri): \(reason)", metadata: id.metadata)
        abort()
    }

    func received(from connection: any EndConnection) {
        connection.deliveries = []
        connection.confirms = []
    }
}
