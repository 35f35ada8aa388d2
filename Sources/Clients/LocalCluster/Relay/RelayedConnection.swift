import Glibc
import Primitives

/// One connection from a peer or a client to a node, which a relay proxies with two sockets.
final class RelayedConnection {
    /// One endpoint of the connection, and the data in flight from it.
    private struct Side {
        /// Negative until the relay has connected to the node.
        var file: Int32 = -1
        let direction: Direction
        var inFlight: DelayLine
        var isFull = false
    }

    /// The initiator, and then the node.
    private var sides: [Side]
    private let targetPort: Int
    private(set) var isClosed = false
    /// Called at the close with the bytes from the initiator that the relay has not read.
    var onUnread: ((ArraySlice<UInt8>) -> Void)?

    init(accepted file: Int32, _ direction: Direction, targetPort: Int, capacity: Int = DelayLine.capacity) {
        let line = DelayLine(capacity: capacity)
        sides = [
            Side(file: file, direction: direction, inFlight: line), Side(direction: direction.reversed, inFlight: line),
        ]
        self.targetPort = targetPort
        LoopbackSocket.set(TCP_NODELAY, Int32(1), of: file, level: Int32(IPPROTO_TCP))
    }

    func close(resets: Bool) {
        guard !isClosed else { return }
        isClosed = true
        if let onUnread = onUnread.take() {
            var buffer = [UInt8](repeating: 0, count: 64 << 10)
            // Bound the reads, so that a sender that keeps writing cannot block the relay.
            for _ in 0..<128 {
                guard case let count = recv(sides[0].file, &buffer, buffer.count, 0), count > 0 else { break }
                onUnread(buffer[..<count])
            }
        }
        for side in sides where side.file >= 0 {
            if resets { LoopbackSocket.set(SO_LINGER, linger(l_onoff: 1, l_linger: 0), of: side.file) }
            Glibc.close(side.file)
        }
    }

    /// The events to poll for on each side. A socket without any is omitted, because poll always reports a hang-up.
    var interests: [pollfd] {
        sides.map { side in
            let events = Int16((side.inFlight.acceptsInput ? POLLIN : 0) | (side.isFull ? POLLOUT : 0))
            return pollfd(fd: events == 0 || isClosed ? -1 : side.file, events: events, revents: 0)
        }
    }

    func nextDue(_ network: RelayNetwork) -> Instant? {
        guard sides[1].file >= 0 else { return nil }
        return [0, 1].filter { !network[sides[$0].direction].isCut && !sides[1 - $0].isFull }
            .compactMap { sides[$0].inFlight.nextDue }.min()
    }

    var sourcePort: Int { LoopbackSocket.port(of: sides[1].file) }

    var originPort: Int { LoopbackSocket.port(of: sides[0].file, getpeername) }

    func hasEnded(_ index: Int) -> Bool { sides[index].inFlight.hasEnded }

    /// Call when a side's socket may be writable again.
    func resumeOutput(to index: Int) { sides[index].isFull = false }

    /// Passes on bytes as if this side had sent them.
    func insert(_ bytes: [UInt8], from index: Int, _ network: inout RelayNetwork) {
        guard !bytes.isEmpty, !isClosed else { return }
        sides[index].inFlight.append(.bytes(bytes[...]), due: network.arrival(of: sides[index].direction))
        forward(&network)
    }

    /// Reads from a side whose socket has an event.
    ///
    /// - Parameter filter: returns a copy of the bytes that are to be passed on.
    func receive(
        from index: Int, into buffer: inout [UInt8], limit: Int = .max, _ network: inout RelayNetwork,
        filter: (ArraySlice<UInt8>) -> ArraySlice<UInt8> = { Array($0)[...] }
    ) {
        resumeOutput(to: index)
        guard sides[index].inFlight.acceptsInput else { return }
        let count = recv(sides[index].file, &buffer, min(limit, buffer.count), 0)
        guard count >= 0 else { return errno == EAGAIN || errno == EINTR ? () : fail(index, &network) }
        let item = count == 0 ? DelayLine.Item.end : .bytes(filter(buffer[..<count]))
        guard item != .bytes([]) else { return }
        sides[index].inFlight.append(item, due: network.arrival(of: sides[index].direction))
    }

    private func fail(_ index: Int, _ network: inout RelayNetwork) {
        sides[index].inFlight.append(.reset, due: network.arrival(of: sides[index].direction))
        sides[index].isFull = false
        sides[1 - index].inFlight.discard()
    }

    /// Forwards the data that is due. A cut holds data back instead of dropping it, because TCP would retransmit it.
    func forward(_ network: inout RelayNetwork) {
        let isCut = sides.contains { network[$0.direction].isCut }
        if sides[1].file < 0 {
            // A TCP handshake needs both directions, so do not connect during a cut.
            guard !isCut else { return sides[0].inFlight.hasEnded ? close(resets: true) : () }
            connect(&network)
        }
        let now = Instant.current
        for index in 0...1 where !network[sides[index].direction].isCut {
            while !isClosed, !sides[1 - index].isFull, let item = sides[index].inFlight.first(at: now) {
                deliver(item, from: index, &network)
            }
        }
        if sides.allSatisfy({ isCut ? $0.inFlight.hasEnded : $0.inFlight.isFinished }) { close(resets: false) }
    }

    /// Connects from the initiator's address, so that the node sees the same peer address as without the relay.
    private func connect(_ network: inout RelayNetwork) {
        let file = LoopbackSocket.make(blocks: false)
        let direction = sides[0].direction
        guard file >= 0 else { return close(resets: true) }
        sides[1].file = file
        LoopbackSocket.set(TCP_NODELAY, Int32(1), of: file, level: Int32(IPPROTO_TCP))
        // A port that `bind` has chosen cannot be reused during TIME_WAIT, so short connections would exhaust the
        // ports.
        LoopbackSocket.set(IP_BIND_ADDRESS_NO_PORT, Int32(1), of: file, level: Int32(IPPROTO_IP))
        let isConnecting =
            LoopbackSocket.bind(file, host: direction.from, port: 0)
            && LoopbackSocket.connect(file, host: direction.to, port: targetPort)
        if !isConnecting { fail(1, &network) }
    }

    private func deliver(_ item: DelayLine.Item, from index: Int, _ network: inout RelayNetwork) {
        let receiver = sides[1 - index].file
        switch item {
        case .bytes(let bytes):
            let count = bytes.withUnsafeBytes { send(receiver, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            if count >= 0 {
                sides[index].inFlight.removeFirst(count: count)
            } else if errno == EAGAIN || errno == EINTR {
                sides[1 - index].isFull = true
            } else {
                fail(1 - index, &network)
            }
        case .end:
            shutdown(receiver, Int32(SHUT_WR))
            sides[index].inFlight.removeFirst()
        case .reset: close(resets: true)
        }
    }
}

struct RelayNetwork {
    var base = NetworkCondition()
    var faults: [Direction: NetworkCondition] = [:]
    private var random = SeededRandom(seed: .random(in: 0 ... .max))

    subscript(direction: Direction) -> NetworkCondition { faults[direction]?.combined(with: base) ?? base }

    /// Draws the arrival time of data that is sent now.
    mutating func arrival(of direction: Direction) -> Instant {
        Instant.current + self[direction].drawDelay(using: &random)
    }
}
