import Primitives
import StreamProtocol

/// Asks RabbitMQ's stream listener for the first chunk of messages at or after a position in a stream.
///
/// It reads only the beginning of each chunk, and handles one request at a time.
final class ChunkFinder {
    struct Chunk {
        var offsets: Range<Int64>
        var beginsCompressed: Bool
    }

    /// The chunk is nil if the stream has none from there on.
    typealias Answer = (Result<Chunk?, Failure>) -> Void

    struct Failure: Error {
        var reason: String
    }

    private static let timeout = Interval.seconds(10)
    /// No frame other than a chunk comes near this size.
    private static let frameLimit = 64 << 10
    /// A Deliver frame of version 1, up to the first byte of its entries.
    private static let chunkHeadSize = StreamFrame.headerSize + 1 + StreamChunkHeader.size + 1

    private let login: StreamLogin
    private let cluster: String
    private let stream: String
    private let context: LinkContext
    private var socket: (any LinkSocket)?
    private var input: [UInt8] = []
    private var bytesToSkip = 0
    private var isExpectedCluster = false
    private var isOpen = false
    /// Changes whenever a subscription begins or ends, so that replies to earlier subscriptions are ignored.
    private var subscriptionGeneration: UInt32 = 0
    private var query: (start: StreamOffsetSpecification, answer: Answer)?
    private var lastActivity: Instant

    /// - Parameters:
    ///   - uri: the address of the stream listener.
    ///   - cluster: the name that RabbitMQ must report before it gets the password.
    init(to uri: LinkURI, cluster: String, stream: String, _ context: LinkContext) {
        login = StreamLogin(
            [StreamProperty("product", "Warren")],
            credentials: uri.usesExternalLogin ? nil : (uri.user ?? "guest", uri.password ?? "guest"),
            virtualHost: uri.vhost ?? "/")
        self.cluster = cluster
        self.stream = stream
        self.context = context
        lastActivity = context.now
        socket = context.dial(uri, for: self)
    }

    var isClosed: Bool { socket == nil }

    func find(from start: StreamOffsetSpecification, _ answer: @escaping Answer) {
        query = (start, answer)
        lastActivity = context.now
        if isOpen { subscribe() }
    }

    /// Ends a connection that does not answer, or that is no longer needed.
    func tick() { if context.now - lastActivity > ChunkFinder.timeout { socketFailed("it does not answer") } }

    func close() {
        socket.take()?.close()
        query = nil
    }

    private func subscribe() {
        guard let query else { return }
        request(.subscribe(id: 0, stream: stream, query.start, credit: 1, properties: []))
        // RabbitMQ sends an available chunk before its next reply, so a reply without a chunk means there is none.
        subscriptionGeneration &+= 1
        send(.request(correlation: subscriptionGeneration, .metadata(streams: [stream])))
    }

    private func answer(_ chunk: Chunk?) {
        guard let query = query.take() else { return }
        request(.unsubscribe(id: 0))
        subscriptionGeneration &+= 1
        query.answer(.success(chunk))
    }

    private func request(_ request: StreamClientRequest) { send(.request(correlation: 0, request)) }

    private func send(_ frame: StreamClientFrame) {
        var writer = ByteWriter()
        frame.encode(into: &writer)
        writer.withUnsafeBytes { socket?.write($0) }
    }

    private func handle(_ frame: StreamServerFrame) {
        switch frame {
        case .response(let response) where response.code != .ok:
            return socketFailed("it refuses \(response.key) with code \(response.code.rawValue)")
        case .response(let response) where response.key == .peerProperties:
            guard case .properties(let properties) = response.content,
                properties.contains(StreamProperty("cluster_name", cluster))
            else { return socketFailed("it belongs to another cluster") }
            isExpectedCluster = true
        case .response(let response) where response.key == .open:
            isOpen = true
            subscribe()
        case .metadata(let correlation, _) where correlation == subscriptionGeneration: answer(nil)
        case .close(_, _, let reason): socketFailed(reason.asOneLine)
        default: break
        }
        // Log in only to the expected cluster, because one of the replies contains the password.
        if isExpectedCluster { login.replies(to: frame).forEach(send) }
    }

    /// Handles the complete frames, and returns their total size.
    private func parseFrames(_ bytes: UnsafeRawBufferPointer) throws(DecodingFailure) -> Int {
        var offset = 0
        while !isClosed, let size = StreamFrame.size(in: bytes, at: offset) {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[offset...])
            if size >= ChunkFinder.chunkHeadSize, rest.count >= ChunkFinder.chunkHeadSize, let chunk = Chunk(rest) {
                answer(chunk)
            } else {
                guard size <= ChunkFinder.frameLimit || rest.count < ChunkFinder.chunkHeadSize else {
                    throw .invalid("frame size")
                }
                guard let frame = try StreamFrame(in: rest, at: 0) else { break }
                handle(try StreamServerFrame(frame))
            }
            offset += size
        }
        return offset
    }
}

extension ChunkFinder: LinkSocketDelegate {
    func socketConnected() { send(login.greeting) }

    func socketReceived(_ bytes: UnsafeRawBufferPointer) {
        lastActivity = context.now
        let received = input + bytes.dropFirst(bytesToSkip)
        bytesToSkip -= min(bytesToSkip, bytes.count)
        guard let consumedBytes = try? received.withUnsafeBytes(parseFrames) else {
            return socketFailed("it does not speak the stream protocol")
        }
        input = Array(received.dropFirst(consumedBytes))
        bytesToSkip = bytesToSkip + max(0, consumedBytes - received.count)
    }

    func socketFailed(_ reason: String) {
        let answer = query?.answer
        close()
        answer?(.failure(Failure(reason: reason)))
    }
}

extension ChunkFinder.Chunk {
    /// Reads the beginning of a frame; nil unless that is a Deliver frame of version 1.
    fileprivate init?(_ bytes: UnsafeRawBufferPointer) {
        var reader = ByteReader(bytes)
        guard (try? reader.skip(4)) != nil, (try? reader.readBigEndian(UInt16.self)) == StreamKey.deliver.rawValue,
            (try? reader.readBigEndian(UInt16.self)) == 1, (try? reader.skip(1)) != nil,
            let header = try? StreamChunkHeader(decoding: &reader), header.firstOffset < 1 << 62,
            let entryType = try? reader.read(UInt8.self)
        else { return nil }
        let first = Int64(header.firstOffset)
        // The highest bit marks a sub-batch, and the next three name its compression.
        self.init(offsets: first..<first + Int64(header.recordCount), beginsCompressed: entryType > 0x8F)
    }
}
