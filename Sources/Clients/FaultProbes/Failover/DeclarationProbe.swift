import AMQP
import AMQPClient
import Bench
import NIOCore
import Primitives

/// Repeats one kind of request five times a second, and records how long it has to wait. Each kind has its own probe,
/// so that one wait does not hide another.
struct DeclarationProbe: Sendable {
    enum Request: Sendable {
        /// Opens a connection and repeats a binding of this queue, as a reconnecting client does.
        case reconnect(queue: String)
        case declare(queue: String)
        case bind(queue: String)
    }

    private static let pauseSeconds = 0.2
    private static let exchange = "amq.direct"

    private let request: Request
    /// Called on the event loop.
    private let record: @Sendable (Interval, ClientWaits.Kind) -> Void
    private let addresses: [ClientSettings]
    private let eventLoop = Load.eventLoop
    private var channel: AMQPChannel?
    /// For each step that has not succeeded yet, the time of its first attempt.
    private var waitingSince: [ClientWaits.Kind: Instant] = [:]

    init(
        _ request: Request, addresses: [ClientSettings],
        record: @escaping @Sendable (Interval, ClientWaits.Kind) -> Void
    ) {
        (self.request, self.addresses, self.record) = (request, addresses, record)
    }

    /// Runs until the task is cancelled. A step that is still unanswered then is recorded with its wait so far.
    consuming func run() async {
        for round in 0... {
            do {
                try await perform(round)
            } catch ClientError.channelClosed(let reason) where reason.code == ReplyCode.accessRefused.rawValue {
                waitingSince = [:]
                break
            } catch {
                disconnect()
            }
            // Add jitter, so that the fault does not hit the probes at the same point of their cycle in every trial.
            guard (try? await pause(seconds: Self.pauseSeconds * .random(in: 0.75...1.25))) != nil else { break }
        }
        for kind in waitingSince.keys { end(kind) }
        disconnect()
    }

    private mutating func perform(_ round: Int) async throws {
        if case .reconnect = request { disconnect() }
        if channel == nil {
            begin(.connect)
            let connection = try await AMQPConnection.connect(addresses[round % addresses.count], on: eventLoop)
            channel = try await Self.aborting(connection) { try await connection.openChannel() }
            end(.connect)
        }
        guard let channel else { return }
        try await Self.aborting(channel.connection) { try await send(on: channel, round: round) }
    }

    private mutating func send(on channel: AMQPChannel, round: Int) async throws {
        switch request {
        case .reconnect(let queue):
            begin(.rebind)
            try await channel.bindQueue(queue, exchange: Self.exchange, routingKey: queue)
            end(.rebind)
        case .declare(let queue):
            begin(.declare)
            try await channel.deleteQueue(queue)
            try await channel.declareQueue(queue, arguments: ["x-queue-type": .string("quorum")])
            end(.declare)
        case .bind(let queue):
            begin(.bind)
            try await channel.bindQueue(queue, exchange: Self.exchange, routingKey: "\(queue)-\(round)")
            end(.bind)
            // An outage that begins now would otherwise go unmeasured.
            begin(.bind)
            try await channel.unbindQueue(queue, exchange: Self.exchange, routingKey: "\(queue)-\(round)")
            end(.bind)
        }
    }

    /// Aborts the connection if the task is cancelled, because nothing else ends an unanswered request.
    private static func aborting<Value>(_ connection: AMQPConnection, _ body: () async throws -> Value) async throws
        -> Value
    {
        try await withTaskCancellationHandler(operation: body) { connection.eventLoop.execute { connection.abort() } }
    }

    private mutating func disconnect() {
        guard let connection = channel.take()?.connection else { return }
        eventLoop.execute { connection.close {} }
    }

    private mutating func begin(_ kind: ClientWaits.Kind) { waitingSince[kind] = waitingSince[kind] ?? .now() }

    private mutating func end(_ kind: ClientWaits.Kind) {
        guard let since = waitingSince.removeValue(forKey: kind) else { return }
        let wait = Instant.now() - since
        eventLoop.execute { [record] in record(wait, kind) }
    }
}
