package import AMQP
package import AMQPClient
package import NIOCore
import Primitives

/// The queues that a run declares and deletes. Declaring them through different nodes spreads their leaders.
package struct QueueSet: Sendable {
    package var names: [String]
    let addresses: [ClientSettings]
    /// The `x-queue-type`; empty for none.
    let type: String
    /// Further arguments, by queue name.
    package var arguments: [String: FieldTable]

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
    package func declare(on eventLoop: any EventLoop) async throws -> ServerIdentity {
        try await withThrowingTaskGroup(of: ServerIdentity.self) { tasks in
            for index in addresses.indices where index < names.count {
                tasks.addTask { try await declare(through: index, on: eventLoop) }
            }
            var server = ServerIdentity()
            while let identity = try await tasks.next() { server = identity }
            return server
        }
    }

    /// Declares the queues sequentially through the first address.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func declareOneByOne(on eventLoop: any EventLoop) async throws -> ServerIdentity {
        try await QueueSet(names: names, addresses: [addresses[0]], type: type, arguments: arguments).declare(
            through: 0, on: eventLoop)
    }

    private func declare(through index: Int, on eventLoop: any EventLoop) async throws -> ServerIdentity {
        let commonArguments: FieldTable = type.isEmpty ? [:] : ["x-queue-type": .string(type)]
        do {
            let connection = try await AMQPConnection.connect(addresses[index].named("declare"), on: eventLoop)
            let channel = try await connection.openChannel()
            for position in stride(from: index, to: names.count, by: addresses.count) {
                try Task.checkCancellation()
                let queueArguments = arguments[names[position]]?.fields ?? []
                let inheritedArguments = commonArguments.fields.filter { field in
                    !queueArguments.contains { $0.name == field.name }
                }
                try await channel.declareQueue(
                    names[position], arguments: FieldTable(inheritedArguments + queueArguments))
            }
            let server = await connection.onLoop { ServerIdentity($0.serverProperties) }
            await connection.close()
            return server
        } catch let error as ClientError {
            throw BenchError.setupFailed("cannot declare queues at \(addresses[index]): \(error)")
        }
    }

    /// Waits until every address can serve these streams. RabbitMQ refuses consumers on a node until its replica has
    /// started, which may be after the declaration was answered.
    ///
    /// - Throws: `ClientError`, `CancellationError`.
    func awaitReplicas(at addresses: [ClientSettings], on eventLoop: any EventLoop) async throws {
        for address in addresses {
            let connection = try await AMQPConnection.connect(address.named("replica check"), on: eventLoop)
            for name in names {
                let deadline = Instant.now() + .seconds(10)
                while let error = await Self.refusal(toConsume: name, on: connection) {
                    guard Instant.now() < deadline else { throw error }
                    try await pause(seconds: 0.05)
                }
            }
            await connection.close()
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
    package func messageCount(on eventLoop: any EventLoop) async throws(BenchError) -> UInt64 {
        do throws(ClientError) {
            let connection = try await AMQPConnection.connect(addresses[0].named("count"), on: eventLoop)
            let channel = try await connection.openChannel()
            var count: UInt64 = 0
            for name in names { count += UInt64(try await channel.declareQueue(name, passive: true).messageCount) }
            await connection.close()
            return count
        } catch {
            throw .setupFailed("cannot read the lengths of the queues: \(error)")
        }
    }

    /// Deletes the queues through the first node that succeeds. Missing queues are ignored.
    package func delete(on eventLoop: any EventLoop) async {
        var remainingNames = names[...]
        for address in addresses where !remainingNames.isEmpty {
            guard
                let connection = try? await AMQPConnection.connect(address.named("clean-up"), on: eventLoop)
            else { continue }
            if let channel = try? await connection.openChannel() {
                while let name = remainingNames.first, (try? await channel.deleteQueue(name)) != nil {
                    remainingNames.removeFirst()
                }
            }
            await connection.close()
        }
    }
}
