import Glibc
import NIOCore
import NIOPosix
import Primitives

/// Watches and throttles the bytes of a ``RelayedConnection``. Side 0 is the initiator, and side 1 the node.
protocol RelayTap: AnyObject {
    func connected(sourcePort: Int?)
    /// From when the relay may take how many bytes from a side; nil while they must wait.
    func allowance(of side: Int) -> (from: Instant, bytes: Int)?
    /// Returns the bytes that are to be passed on.
    func filter(_ bytes: ArraySlice<UInt8>, from side: Int) -> [UInt8]
    /// A side has closed or failed. With `isWaiting`, its last bytes have not been taken.
    func ended(_ side: Int, isWaiting: Bool)
    /// Gets the initiator's bytes that were not taken before the close.
    func discard(_ bytes: ArraySlice<UInt8>)
}

/// One connection from a peer or a client to a node, which a relay proxies with two channels. It is confined to their
/// event loop.
final class RelayedConnection: @unchecked Sendable {
    /// One endpoint of the connection, and the data in flight from it.
    private struct Side {
        let direction: Direction
        var inFlight: DelayLine
        var channel: (any Channel)?
        /// What the channel has read and the relay has not taken. NIO reads all that is left when a peer closes.
        var waiting: ArraySlice<UInt8> = []
        var ending: DelayLine.Item?
        var isWriting = false
        var isGone = false
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        private let connection: RelayedConnection
        private let index: Int
        /// NIO reports a graceful close only as `channelInactive` once the output is closed.
        private var lastItem = DelayLine.Item.reset

        init(_ connection: RelayedConnection, side index: Int) { (self.connection, self.index) = (connection, index) }

        func channelActive(context: ChannelHandlerContext) {
            guard !connection.isClosed else { return context.close(promise: nil) }
            connection.sides[index].channel = context.channel
            if index == 1 { connection.tap?.connected(sourcePort: context.localAddress?.port) }
            connection.advance()
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            Self.unwrapInboundIn(data).withUnsafeReadableBytes { connection.sides[index].waiting += Array($0) }
            connection.advance()
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            if event as? ChannelEvent == .inputClosed { connection.noteEnd(.end, of: index) }
            if event as? ChannelEvent == .outputClosed { lastItem = .end }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { lastItem = .reset }

        func channelInactive(context: ChannelHandlerContext) { connection.noteEnd(lastItem, of: index) }
    }

    private var sides: [Side]
    private let loop: any EventLoop
    private let network: RelayNetwork
    /// Nil once the relay has dialled the node.
    private var targetPort: Int?
    private var timer: Scheduled<Void>?
    private var isAdvancing = false
    private var needsAdvancing = false
    private(set) var isClosed = false
    weak var tap: (any RelayTap)?

    init(
        accepted channel: any Channel, _ direction: Direction, targetPort: Int, _ network: RelayNetwork,
        capacity: Int = DelayLine.capacity
    ) throws {
        sides = [direction, direction.reversed].map { Side(direction: $0, inFlight: DelayLine(capacity: capacity)) }
        (loop, self.network, self.targetPort) = (channel.eventLoop, network, targetPort)
        try attach(channel, as: 0)
    }

    private func attach(_ channel: any Channel, as index: Int) throws {
        try channel.syncOptions?.setOption(.autoRead, value: false)
        try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
        try channel.syncOptions?.setOption(.tcpOption(.tcp_nodelay), value: 1)
        try channel.pipeline.syncOperations.addHandler(Handler(self, side: index))
    }

    func close(resets: Bool) {
        guard !isClosed else { return }
        isClosed = true
        timer.take()?.cancel()
        if let tap { discardInput(to: tap) }
        for case let channel? in sides.map(\.channel) {
            if resets { _ = (channel as? any SocketOptionProvider)?.setSoLinger(linger(l_onoff: 1, l_linger: 0)) }
            channel.close(promise: nil)
        }
    }

    private func discardInput(to tap: any RelayTap) {
        tap.discard(sides[0].waiting)
        _ = try? sides[0].channel?.pipeline.syncOperations.withUnsafeTransportIfAvailable(of: NIOBSDSocket.Handle.self)
        {
            var buffer = [UInt8](repeating: 0, count: 64 << 10)
            // Bound the reads, so that a sender that keeps writing cannot block the relay.
            for _ in 0..<128 {
                guard case let count = recv($0, &buffer, buffer.count, 0), count > 0 else { break }
                tap.discard(buffer[..<count])
            }
        }
    }

    /// Passes on bytes as if this side had sent them.
    func insert(_ bytes: [UInt8], from index: Int) {
        if !bytes.isEmpty { send(.bytes(bytes[...]), from: index) }
        advance()
    }

    /// Moves all data that is due. Call it after a change of the network or of the tap's allowances.
    func advance() {
        // A write can complete or fail at once, and call this again.
        needsAdvancing = true
        guard !isAdvancing else { return }
        isAdvancing = true
        while exchange(&needsAdvancing, with: false) && !isClosed {
            for index in 0...1 { take(from: index) }
            forward()
        }
        isAdvancing = false
        timer.take()?.cancel()
        guard !isClosed, let due = nextDue else { return }
        let delay = Int64(due.nanoseconds) - Int64(Instant.current.nanoseconds)
        timer = loop.scheduleTask(in: .nanoseconds(delay)) { self.advance() }
    }

    private var nextDue: Instant? {
        let deliveries = (0...1).filter(mayDeliver).compactMap { sides[$0].inFlight.nextDue }
        let reads = (0...1).filter { hasInput($0) && sides[$0].inFlight.acceptsInput }
        return (deliveries + reads.compactMap { tap?.allowance(of: $0)?.from }).min()
    }

    // MARK: Reading

    private func hasInput(_ index: Int) -> Bool { !sides[index].waiting.isEmpty || sides[index].ending != nil }

    private func noteEnd(_ item: DelayLine.Item, of index: Int) {
        guard !isClosed else { return }
        sides[index].ending = sides[index].ending ?? item
        if item == .reset { sides[index].isGone = true }
        if let tap, tap.allowance(of: index) == nil { tap.ended(index, isWaiting: true) }
        advance()
    }

    private func take(from index: Int) {
        while sides[index].inFlight.acceptsInput {
            guard hasInput(index) else { return sides[index].channel?.read() ?? () }
            guard let (from, limit) = tap == nil ? (.zero, .max) : tap?.allowance(of: index), from <= .current else {
                return
            }
            guard !sides[index].waiting.isEmpty else { return end(index, by: sides[index].ending ?? .end) }
            let bytes = sides[index].waiting.prefix(limit)
            sides[index].waiting = bytes.count < sides[index].waiting.count ? sides[index].waiting.dropFirst(limit) : []
            let passed = tap.map { $0.filter(bytes, from: index)[...] } ?? bytes
            if !passed.isEmpty { send(.bytes(passed), from: index) }
        }
    }

    private func send(_ item: DelayLine.Item, from index: Int) {
        sides[index].inFlight.append(item, due: network.arrival(of: sides[index].direction))
    }

    private func end(_ index: Int, by item: DelayLine.Item) {
        send(item, from: index)
        if item == .reset { sides[1 - index].inFlight.discard() }
        needsAdvancing = true
        tap?.ended(index, isWaiting: false)
    }

    // MARK: Writing

    private func mayDeliver(from index: Int) -> Bool {
        let receiver = sides[1 - index]
        return !network[sides[index].direction].isCut && !receiver.isWriting
            && (receiver.channel != nil || receiver.isGone)
    }

    /// Forwards the data that is due. A cut holds data back instead of dropping it, because TCP would retransmit it.
    private func forward() {
        let isCut = sides.contains { network[$0.direction].isCut }
        // A TCP handshake needs both directions, so do not connect during a cut.
        guard targetPort == nil || !isCut else { return sides[0].inFlight.hasEnded ? close(resets: true) : () }
        if let port = targetPort.take() { connect(to: port) }
        let now = Instant.current
        for index in 0...1 {
            while !isClosed, mayDeliver(from: index), let item = sides[index].inFlight.first(at: now) {
                sides[index].inFlight.removeFirst()
                needsAdvancing = true
                deliver(item, to: 1 - index)
            }
        }
        if sides.allSatisfy({ isCut ? $0.inFlight.hasEnded : $0.inFlight.isFinished && !$0.isWriting }) {
            close(resets: false)
        }
    }

    /// Connects from the initiator's address, so that the node sees the same peer address as without the relay.
    private func connect(to port: Int) {
        let direction = sides[0].direction
        // A port that `bind` has chosen cannot be reused during TIME_WAIT, so short connections would use up all.
        let choosesPortLate = ChannelOptions.Types.SocketOption(
            level: .ip, name: .init(rawValue: IP_BIND_ADDRESS_NO_PORT))
        ClientBootstrap(group: loop).channelOption(choosesPortLate, value: 1)
            .bind(to: LoopbackSocket.address(host: direction.from, port: 0))
            .channelInitializer { channel in self.loop.makeCompletedFuture { try self.attach(channel, as: 1) } }
            .connect(to: LoopbackSocket.address(host: direction.to, port: port))
            .whenFailure { _ in self.noteEnd(.reset, of: 1) }
    }

    private func deliver(_ item: DelayLine.Item, to index: Int) {
        guard item != .reset else { return close(resets: true) }
        guard !sides[index].isGone, let channel = sides[index].channel else { return end(index, by: .reset) }
        guard case .bytes(let bytes) = item else { return channel.close(mode: .output, promise: nil) }
        // With one write at a time, the delay line holds all that waits, and a close cannot overtake data.
        sides[index].isWriting = true
        channel.writeAndFlush(ByteBuffer(bytes: bytes)).whenComplete { _ in
            self.sides[index].isWriting = false
            self.advance()
        }
    }
}

final class RelayNetwork {
    var base = NetworkCondition()
    var faults: [Direction: NetworkCondition] = [:]
    private var random = SeededRandom(seed: .random(in: 0 ... .max))

    subscript(direction: Direction) -> NetworkCondition { faults[direction]?.combined(with: base) ?? base }

    /// Draws the arrival time of data that is sent now.
    func arrival(of direction: Direction) -> Instant { Instant.current + self[direction].drawDelay(using: &random) }
}
