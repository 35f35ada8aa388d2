import ManagementClient
import Networking
import Primitives
import StreamLog
import StreamProtocol

/// Reads RabbitMQ's streams. A stream can be read only at a node that has a replica of it.
actor SourceStreams {
    private struct ConnectionKey: Hashable {
        let address: StreamAddress
        let vhost: String
    }

    /// The target size in bytes of the chunks requested with one credit grant, estimated from the largest chunk so far.
    private static let batchSize = 8 << 20
    /// How long one stream is read before the other streams and the shovels are attended to.
    private static let timeSlice = Duration.seconds(2)
    /// Keeps an unreachable address from delaying every stream.
    private static let reconnectDelay = Duration.seconds(5)

    private let login: SourceLogin
    private let addresses: [StreamAddress]
    private var connections: [ConnectionKey: StreamConnection] = [:]
    private var failures: [ConnectionKey: (reason: String, until: ContinuousClock.Instant)] = [:]

    init(_ login: SourceLogin, addresses: [StreamAddress]) {
        self.login = login
        self.addresses = addresses
    }

    deinit { for connection in connections.values { connection.close() } }

    /// Returns the offset after the stream's last message; nil if it has none.
    func end(of stream: QueueSnapshot) async throws -> UInt64? {
        try await withSubscription(to: stream, at: .last, credit: 1) { connection in
            var end: UInt64?
            while case .chunk(let chunk) = try await connection.next() { end = chunk.endOffset }
            return end
        }
    }

    func firstChunk(of stream: QueueSnapshot) async throws -> StreamChunk? {
        try await withSubscription(to: stream, at: .first, credit: 1) { connection in
            var first: StreamChunk?
            while case .chunk(let chunk) = try await connection.next() { first = first ?? chunk }
            return first
        }
    }

    /// Reads from an offset until the stream ends or the time slice is used up.
    ///
    /// - Returns: the offset at which to continue, and whether the end of the stream was reached.
    func read(
        _ stream: QueueSnapshot, from offset: UInt64, into sink: @Sendable (StreamBackupPart) async throws -> Void
    ) async throws -> (offset: UInt64, isAtEnd: Bool) {
        let deadline = ContinuousClock.now + SourceStreams.timeSlice
        return try await withSubscription(to: stream, at: offset == 0 ? .first : .offset(offset), credit: 2) {
            connection in
            var chunks = CopiedChunks(from: offset)
            var largestChunkSize = 1
            var isAtEnd = false
            while true {
                isAtEnd = true
                while case .chunk(let chunk) = try await connection.next() {
                    guard chunks.add(chunk) else {
                        throw StreamFailure("the chunk at offset \(chunk.firstOffset) is damaged")
                    }
                    largestChunkSize = max(largestChunkSize, chunk.data.count)
                    isAtEnd = false
                    if chunks.isFull, let part = chunks.take() { try await sink(part) }
                }
                guard !isAtEnd, ContinuousClock.now < deadline else { break }
                await connection.grant(
                    UInt16(max(2, min(SourceStreams.batchSize / largestChunkSize, 4_096))), for: stream.id.name)
            }
            if let part = chunks.take() { try await sink(part) }
            return (chunks.nextOffset, isAtEnd)
        }
    }

    /// Queries the stored offset and the publisher sequence for each name.
    func query(for names: [String], in stream: QueueSnapshot) async throws -> StreamTracking {
        guard !names.isEmpty else { return StreamTracking() }
        // Subscribe only to find a node that serves the stream.
        return try await withSubscription(to: stream, at: .next, credit: 0) { connection in
            var found = StreamTracking()
            for name in names {
                found.offsets[name] = try await connection.storedOffset(of: name, in: stream.id.name)
                found.sequences[name] = try await connection.sequence(of: name, in: stream.id.name)
            }
            return found
        }
    }

    /// Subscribes at the stream's leader if possible, because another replica may lag.
    private func withSubscription<Value>(
        to stream: QueueSnapshot, at start: StreamOffsetSpecification, credit: UInt16,
        _ use: (StreamConnection) async throws -> Value
    ) async throws -> Value {
        var reasons: [String] = []
        for address in addresses.filter({ $0.node == stream.leader }) + addresses.filter({ $0.node != stream.leader }) {
            let key = ConnectionKey(address: address, vhost: stream.id.vhost)
            let connection: StreamConnection
            do {
                connection = try await connect(to: key)
                guard try await connection.subscribe(to: stream.id.name, at: start, credit: credit) else {
                    reasons.append("\(address): it has no running replica")
                    continue
                }
            } catch {
                connections.removeValue(forKey: key)?.close()
                reasons.append("\(address): \(error)")
                continue
            }
            do {
                let value = try await use(connection)
                try await connection.unsubscribe()
                return value
            } catch {
                connections.removeValue(forKey: key)?.close()
                throw error
            }
        }
        throw StreamFailure(
            addresses.isEmpty
                ? "RabbitMQ has no stream listener that the command can reach (enable the plugin rabbitmq_stream, or "
                    + "give --from-stream)"
                : "RabbitMQ does not serve the stream protocol for them (\(reasons.joined(separator: "; ")))")
    }

    private func connect(to key: ConnectionKey) async throws -> StreamConnection {
        if let existingConnection = connections[key] { return existingConnection }
        if let failure = failures[key], ContinuousClock.now < failure.until { throw StreamFailure(failure.reason) }
        do {
            let tls = key.address.isEncrypted ? try TLSClient(login.trust.options) : nil
            let connection = try await StreamConnection(to: key.address, tls: tls)
            connections[key] = connection
            try await connection.logIn(user: login.user, password: login.password, vhost: key.vhost)
            return connection
        } catch {
            failures[key] = ("\(error)", .now + SourceStreams.reconnectDelay)
            throw error
        }
    }
}
