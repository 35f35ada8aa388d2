package import AMQP
package import AMQPClient
import NIOCore
package import Primitives

/// The queues that a run declares and deletes. Declaring them through different nodes spreads their leaders.
package struct QueueSet: Sendable {
    package var names: [String]
    package var addresses: [ClientSettings]
    /// The `x-queue-type`; empty for none.
    let type: String
    /// Further arguments, by queue name.
    package var arguments: [String: FieldTable]
    /// How long one node may take to declare or delete them all.
    package var timeout: Interval?

    package init(
        names: [String], addresses: [ClientSettings], type: String = "quorum", arguments: [String: FieldTable] = [:]
    ) {
        self.names = names
        self.addresses = addresses
        self.type = type
        self.arguments = arguments
    }

    /// Declares the queues through all addresses concurrently, and returns the identity of one of the servers.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    @discardableResult
    package func declare() async throws -> ServerIdentity {
        try await withThrowingTaskGroup(of: ServerIdentity.self) { tasks in
            for index in addresses.indices where index < names.count {
                let share = stride(from: index, to: names.count, by: addresses.count).map { names[$0] }
                tasks.addTask { try await declare(share, through: [addresses[index]]) }
            }
            return try await tasks.reduce(ServerIdentity()) { $1 }
        }
    }

    /// Declares the queues one by one, through the first address that lets it.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    @discardableResult
    package func declareInTurn() async throws -> ServerIdentity { try await declare(names, through: addresses) }

    private func declare(_ names: [String], through addresses: [ClientSettings]) async throws -> ServerIdentity {
        try await Self.perform("declare queues", at: addresses, timeout: timeout) { channel in
            for name in names {
                try Task.checkCancellation()
                var table = arguments[name] ?? [:]
                if table["x-queue-type"] == nil && !type.isEmpty { table["x-queue-type"] = .string(type) }
                try await channel.declareQueue(name, arguments: table)
            }
            return await channel.connection.onLoop { ServerIdentity($0.serverProperties) }
        }
    }

    /// Runs an operation through the first address at which it succeeds.
    ///
    /// - Throws: `setupFailed` with the first address's error, `CancellationError`.
    package static func perform<Value>(
        _ purpose: String, at addresses: [ClientSettings], timeout: Interval? = nil,
        _ operation: (AMQPChannel) async throws -> Value
    ) async throws -> Value {
        var failure: String?
        for address in addresses {
            do {
                return try await address.named(purpose).withChannel(timeout: timeout, operation)
            } catch let error as ClientError {
                failure = failure ?? "cannot \(purpose) at \(address): \(error)"
            }
        }
        throw BenchError.setupFailed(failure ?? "no address was given")
    }

    /// Waits until every address can serve these streams. RabbitMQ refuses consumers on a node until its replica has
    /// started, which may be after the declaration was answered.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func awaitReplicas(at addresses: [ClientSettings]) async throws {
        for address in addresses {
            try await Self.perform("read streams", at: [address]) { channel in
                for name in names {
                    let deadline = Instant.now() + .seconds(10)
                    while let error = await Self.refusal(toConsume: name, on: channel.connection) {
                        guard Instant.now() < deadline else { throw error }
                        try await pause(seconds: 0.05)
                    }
                }
            }
        }
    }

    private static func refusal(toConsume stream: String, on connection: AMQPConnection) async -> ClientError? {
        do throws(ClientError) {
            let channel = try await connection.openChannel()
            try await channel.qos(prefetchCount: 1)
            _ = try await channel.consume(stream, deliver: { _ in })
            try await channel.close()
            return nil
        } catch {
            return error
        }
    }

    /// The total number of ready messages.
    ///
    /// - Throws: `setupFailed`.
    package func messageCount() async throws -> UInt64 {
        try await Self.perform("read the lengths of the queues", at: addresses, timeout: timeout) { channel in
            var count: UInt64 = 0
            for name in names { count += UInt64(try await channel.declareQueue(name, passive: true).messageCount) }
            return count
        }
    }

    /// Deletes the queues, even in a cancelled task, and returns whether that has succeeded.
    @discardableResult
    package func delete() async -> Bool {
        var remaining = names[...]
        try? await Self.perform("delete queues", at: names.isEmpty ? [] : addresses, timeout: timeout) { channel in
            while let name = remaining.first {
                try await channel.deleteQueue(name)
                remaining.removeFirst()
            }
        }
        return remaining.isEmpty
    }
}

extension ClientSettings {
    /// Connects for the duration of `operation`.
    ///
    /// - Parameter timeout: bounds the connection's lifetime, because a node without a majority may never answer.
    package func withChannel<Value>(
        timeout: Interval? = nil, _ operation: (AMQPChannel) async throws -> Value
    ) async throws -> Value {
        let connection = try await AMQPConnection.connect(self)
        let timer = timeout.map {
            connection.eventLoop.scheduleTask(in: .nanoseconds(Int64($0.nanoseconds))) { connection.abort() }
        }
        // Do not wait for the close handshake.
        defer { connection.eventLoop.execute { connection.close { timer?.cancel() } } }
        return try await operation(connection.openChannel())
    }
}
