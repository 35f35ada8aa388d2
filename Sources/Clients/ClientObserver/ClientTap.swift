import AMQP

/// Decides which bytes of a client's connection are forwarded. AMQP 0-9-1 is forwarded in whole frames, so that a fault
/// can begin at a chosen method; other protocols are forwarded as they arrive. Without a fault, no byte changes.
package struct ClientTap {
    package enum Sender: Int, CaseIterable { case client, node }

    /// The sender whose data is dropped, from its next message on.
    package var droppedSender: Sender?
    package var awaitsAcknowledgement = false
    package private(set) var isDropping = false
    /// Whether the client's data is held back from its next publish on. To release it, clear this and read no bytes.
    package var holdsPublishes = false
    package private(set) var isHolding = false

    package private(set) var observer: AMQPObserver
    private var awaitsHeader = true
    private var hasEnded = false
    /// For each sender: an incomplete frame, or the data that is held back.
    private var pending: [[UInt8]] = [[], []]

    /// - Parameter ledger: tracks the messages, with `connection` as the connection's ID.
    package init(ledger: MessageLedger? = nil, connection: Int = 0) {
        observer = AMQPObserver(ledger: ledger, connection: connection)
    }

    package var activity: ClientActivity { observer.activity }

    /// Whether a fault affects the connection, and so explains what the client leaves undone.
    package var isDisturbed: Bool {
        get { observer.isDisturbed }
        set { observer.isDisturbed = newValue }
    }

    /// - Returns: the bytes to pass on.
    package mutating func read(_ bytes: ArraySlice<UInt8>, from sender: Sender, at now: Double) -> [UInt8] {
        var input: [UInt8] = []
        swap(&input, &pending[sender.rawValue])
        input += bytes
        var offset = 0
        defer {
            input.removeFirst(offset)
            pending[sender.rawValue] = input
        }
        if sender == .client {
            isHolding = false
            if awaitsHeader {
                let header = ProtocolHeader.octets
                guard input.count >= header.count || !header.starts(with: input) else { return [] }
                awaitsHeader = false
                observer.activity.isDecoded = input.starts(with: header)
                if activity.isDecoded { offset = header.count }
            }
        }
        var forwardedEnd = offset
        if activity.isDecoded {
            input.withUnsafeBytes { buffer in
                while readFrame(buffer, at: &offset, from: sender, now) { if !isLost(sender) { forwardedEnd = offset } }
            }
        }
        if !activity.isDecoded && offset < input.count {
            if sender == .node && activity.opened == nil { observer.activity.opened = now }
            if sender == droppedSender { isDropping = true }
            if sender == .client && holdsPublishes { isHolding = true } else { offset = input.count }
            if !isLost(sender) { forwardedEnd = offset }
        }
        return Array(input[..<forwardedEnd])
    }

    /// Records the client's bytes that were still unread when the connection ended, as lost.
    package mutating func discard(_ bytes: ArraySlice<UInt8>, at now: Double) {
        (hasEnded, holdsPublishes) = (true, false)
        if activity.isDecoded { _ = read(bytes, from: .client, at: now) }
    }

    /// - Parameter wasKilledOnPurpose: the client was killed on purpose, so it could not resend.
    package mutating func end(wasKilledOnPurpose: Bool = false, at now: Double) {
        discard([], at: now)
        observer.end(wasKilledOnPurpose: wasKilledOnPurpose, at: now)
    }

    private func isLost(_ sender: Sender) -> Bool { hasEnded || isDropping && sender == droppedSender }

    private mutating func readFrame(
        _ buffer: UnsafeRawBufferPointer, at offset: inout Int, from sender: Sender, _ now: Double
    ) -> Bool {
        var end = offset
        do {
            let parser = FrameParser(maximumFrameSize: observer.frameLimit)
            guard let frame = try parser.next(buffer, at: &end) else { return false }
            if frame.type == .method {
                let method = try Method(payload: UnsafeRawBufferPointer(rebasing: buffer[frame.payload]))
                if sender == .client, holdsPublishes, case .basicPublish = method {
                    isHolding = true
                    return false
                }
                if sender == droppedSender && observer.startsDropping(method) {
                    if case .basicAck = method {
                        isDropping = true
                    } else {
                        isDropping = isDropping || !awaitsAcknowledgement
                    }
                }
                switch sender {
                case .client: observer.clientSent(method, on: frame.channel, isLost: isLost(sender), at: now)
                case .node: observer.nodeSent(method, on: frame.channel, isLost: isLost(sender), at: now)
                }
            } else if frame.type != .heartbeat {
                let payload = UnsafeRawBufferPointer(rebasing: buffer[frame.payload])
                observer.content(frame, payload, isFromClient: sender == .client, isLost: isLost(sender), at: now)
            }
            offset = end
            return true
        } catch {
            // Stop decoding and forward the bytes, so that the node rejects the malformed frame itself.
            observer.activity.isDecoded = false
            return false
        }
    }
}
