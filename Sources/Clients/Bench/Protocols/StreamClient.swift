import AMQP10
import AMQPClient
import NIOCore
import Primitives
import StreamProtocol

/// A stream protocol connection with just what the measuring tools need. Every error ends the connection, including a
/// refused request or message.
///
/// Published messages collect in one frame for each publisher, and are confirmed by their publishing IDs.
final class StreamClient: ClientSocket, LoadConnection, @unchecked Sendable {
    /// The messages of one publisher that have not been framed yet.
    private final class Batch {
        var entries = ByteWriter()
        var count = 0
    }

    private static let batchSize = 256 << 10
    /// Deliver frames are not bound by the negotiated maximum.
    private static let maximumFrameSize = 256 << 20
    /// The number of chunks that the server may send ahead to each subscription.
    private static let credit: UInt16 = 10

    /// The name under which the broker deduplicates; empty for no deduplication.
    private let reference: String
    /// Indexed by publisher ID.
    private var batches: [Batch] = []
    /// By subscription ID. The first chunk may begin before the requested offset, and those messages are dropped.
    private var startOffsets: [UInt64] = []
    private var correlation: UInt32 = 0
    private var responseCode = StreamCode.ok
    private var login: StreamLogin?

    init(reference: String, on eventLoop: any EventLoop) {
        self.reference = reference
        super.init(on: eventLoop)
    }

    func open(_ address: ClientSettings) async throws {
        login = StreamLogin(
            [StreamProperty("connection_name", address.name)], credentials: (address.user, address.password),
            virtualHost: address.virtualHost)
        try await logIn(at: address) { [self] in login?.greeting.encode(into: &output) }
    }

    func prepare(_ destinations: Destinations) async throws {
        batches = destinations.queues.map { _ in Batch() }
        for (id, stream) in destinations.queues.enumerated() {
            try await request(.declarePublisher(id: UInt8(id), reference: reference, stream: stream))
        }
    }

    func subscribe(_ subscriptions: Subscriptions) async throws {
        startOffsets = subscriptions.offsets?.map { $0 ?? 0 } ?? []
        for (id, stream) in subscriptions.queues.enumerated() {
            let start: StreamOffsetSpecification = subscriptions.offsets?[id].map { .offset($0) } ?? .first
            try await request(.subscribe(id: UInt8(id), stream: stream, start, credit: Self.credit, properties: []))
        }
    }

    func close() async -> Bool { (try? await request(.close(.ok, reason: "OK"))) != nil }

    /// RabbitMQ reports a stream as not available while its replicas start or elect a leader, so such a request is
    /// repeated until the deadline.
    private func request(_ command: StreamClientRequest) async throws {
        let deadline = NIODeadline.now() + .seconds(10)
        while true {
            try await sendRequest("\(command.key)") { [self] in
                correlation &+= 1
                StreamClientFrame.request(correlation: correlation, command).encode(into: &output)
            }
            if responseCode == .ok { return }
            guard responseCode == .streamNotAvailable, .now() < deadline else {
                throw BenchError.setupFailed("the server refused \(command.key) with code \(responseCode.rawValue)")
            }
            try await pause(seconds: 0.01)
        }
    }

    // MARK: Output

    /// Publishes a body as one AMQP 1.0 data section.
    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        let batch = batches[route]
        if batch.entries.count + body.count > Self.batchSize { writeFrame(of: UInt8(route)) }
        batch.entries.writeStreamMessage(id: confirm ?? 0) {
            $0.writeAMQP10Descriptor(.data)
            $0.writeAMQP10(binary: body)
        }
        batch.count += 1
        flushSoon()
    }

    private func writeFrame(of publisher: UInt8) {
        let batch = batches[Int(publisher)]
        guard batch.count > 0 else { return }
        output.writeStreamPublish(publisher: publisher, count: batch.count) { writer in
            batch.entries.withUnsafeBytes { writer.write($0) }
        }
        batch.entries.removeAll()
        batch.count = 0
    }

    override func flush() {
        for publisher in batches.indices { writeFrame(of: UInt8(publisher)) }
        super.flush()
    }

    // MARK: Input

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var offset = 0
        do throws(DecodingFailure) {
            while channel != nil, let frame = try StreamFrame(in: bytes, at: offset) {
                offset += frame.size
                switch frame.key {
                case .deliver: try handleChunk(StreamDeliverFrame(frame))
                case .publishConfirm: handleConfirms(try StreamConfirmFrame(frame))
                default: handle(try StreamServerFrame(frame))
                }
            }
            if let size = StreamFrame.size(in: bytes, at: offset), size > Self.maximumFrameSize {
                throw .invalid("frame size")
            }
        } catch {
            let text = "the server sent an invalid stream protocol frame: \(error)"
            violation = text
            end(text)
        }
        return offset
    }

    private func handle(_ frame: StreamServerFrame) {
        switch frame {
        case .response(let response) where response.correlation == StreamLogin.correlation:
            guard response.code == .ok else {
                return end("the server refused \(response.key) with code \(response.code.rawValue)")
            }
            if response.key == .open { completeRequest() }
        case .response(let response):
            responseCode = response.code
            completeRequest()
        case .publishError(_, let errors):
            end("the server refused a message with code \(errors.first?.code.rawValue ?? 0)")
        case .creditError(let code, _): end("the server refused credit with code \(code.rawValue)")
        case .metadataUpdate(_, let stream): end("the server reported that \(stream) is not available")
        case .close(_, let code, let reason): end("connection closed by the server: \(code.rawValue) \(reason)")
        case .tune, .heartbeat, .metadata, .consumerUpdate: break
        }
        for reply in login?.replies(to: frame) ?? [] { reply.encode(into: &output) }
    }

    private func handleConfirms(_ frame: StreamConfirmFrame) {
        var start = 0
        while start < frame.count {
            var last = start
            while last + 1 < frame.count && frame[last] < .max && frame[last + 1] == frame[last] + 1 { last += 1 }
            onConfirms?(frame[start]...frame[last], true)
            start = last + 1
        }
    }

    private func handleChunk(_ chunk: StreamDeliverFrame) throws(DecodingFailure) {
        guard CRC32.checksum(chunk.data) == chunk.header.checksum else { throw .invalid("chunk checksum") }
        guard Int(chunk.subscription) < startOffsets.count else { throw .invalid("subscription") }
        var position = 0
        var offset = chunk.header.firstOffset
        for _ in 0..<chunk.header.entryCount {
            // The measuring tools publish no sub-batches.
            guard let entry = StreamEntry(in: chunk.data, at: position), entry.subBatch == nil else {
                throw .invalid("chunk entry")
            }
            if offset >= startOffsets[Int(chunk.subscription)] {
                // From now on, pass lower offsets to the caller too, because they are duplicates that it must detect.
                startOffsets[Int(chunk.subscription)] = 0
                let body = try Self.body(of: UnsafeRawBufferPointer(rebasing: chunk.data[entry.payload]))
                onMessage?(Arrival(body: body, subscription: Int(chunk.subscription), offset: offset))
            }
            position = entry.payload.upperBound
            offset &+= 1
        }
        StreamClientFrame.credit(subscription: chunk.subscription, chunks: 1).encode(into: &output)
    }

    /// Returns the first data section of an AMQP 1.0 message, without decoding the sections before it.
    private static func body(of message: UnsafeRawBufferPointer) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        var reader = ByteReader(message)
        while true {
            guard try reader.readBigEndian(UInt16.self) == 0x0053 else { throw .invalid("section descriptor") }
            if try reader.read(UInt8.self) == MessageSection.data.rawValue { break }
            try reader.skipAMQP10Value()
        }
        switch try reader.read(UInt8.self) {
        case 0xA0: return try reader.readBytes(Int(try reader.read(UInt8.self)))
        case 0xB0: return try reader.readBytes(Int(try reader.readBigEndian(UInt32.self)))
        default: throw .invalid("data section")
        }
    }
}
