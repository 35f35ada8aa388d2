import AMQP10
package import AMQPClient
package import NIOCore
import Primitives
import StreamProtocol

/// A stream protocol connection with just what the measuring tools need. Every error ends the connection, including a
/// refused request or message.
///
/// Published messages collect in one frame for each publisher, and are confirmed by their publishing IDs.
package final class StreamClient: ClientSocket, PublisherConnection, @unchecked Sendable {
    /// The messages of one publisher that have not been framed yet.
    private final class Batch {
        var entries = ByteWriter()
        var count = 0
    }

    /// The largest body that fits into a frame of the default maximum size, which is 1 MiB.
    package static let maximumBodySize = 1_000_000
    private static let batchSize = 256 << 10
    /// Deliver frames are not bound by the negotiated maximum.
    private static let maximumFrameSize = 256 << 20
    /// The number of chunks that the server may send ahead to each subscription.
    private static let credit: UInt16 = 10

    /// Called with the subscription, the offset and the body of each message.
    package var onMessage: ((UInt8, UInt64, UnsafeRawBufferPointer) -> Void)?
    /// Set if the connection ended because the server sent invalid data.
    package private(set) var violation: String?

    private let settings: ClientSettings
    private var endReason: String?
    /// Indexed by publisher ID.
    private var batches: [Batch] = []
    /// By subscription ID. The first chunk may begin before the requested offset, and those messages are dropped.
    private var startOffsets = [UInt64](repeating: 0, count: 256)
    private var correlation: UInt32 = 0
    private var requests: [UInt32: (timer: Scheduled<Void>, completion: (StreamCode) -> Void)] = [:]
    private let login: StreamLogin
    private var onOpen: (() -> Void)?

    package init(settings: ClientSettings, on eventLoop: any EventLoop) {
        self.settings = settings
        login = StreamLogin(
            [StreamProperty("connection_name", settings.name)], credentials: (settings.user, settings.password),
            virtualHost: settings.virtualHost)
        super.init(on: eventLoop)
    }

    static func connect(_ settings: ClientSettings, on eventLoop: any EventLoop) async throws -> StreamClient {
        let client = StreamClient(settings: settings, on: eventLoop)
        do {
            try await client.perform { $0.open(then: $1) }
        } catch {
            throw BenchError.setupFailed(
                "cannot connect with the stream protocol to \(settings.host):\(settings.port): \(error)")
        }
        return client
    }

    /// Makes a call on the event loop and waits for its completion. One call may be pending at a time.
    ///
    /// - Throws: `setupFailed` if the connection ends first.
    func perform(_ call: @escaping @Sendable (StreamClient, @escaping () -> Void) -> Void) async throws {
        try await awaitReply { [self] in
            if let endReason { failRequest(endReason) } else { call(self, completeRequest) }
        }
    }

    /// Disconnects in an orderly way, without calling `onClose`.
    func close() async {
        try? await perform { client, done in
            client.onClose = nil
            client.request(.close(.ok, reason: "OK"), then: done)
        }
        try? await eventLoop.submit { self.end("the client closed the connection") }.get()
    }

    override func didEnd(_ reason: String) {
        endReason = reason
        for request in requests.values { request.timer.cancel() }
        requests = [:]
        removeCallbacks()
        onMessage = nil
        onOpen = nil
    }

    // MARK: Requests

    package func open(then next: @escaping () -> Void) {
        let timeout = TimeAmount.milliseconds(settings.connectTimeoutMilliseconds)
        let timer = eventLoop.scheduleTask(in: timeout * 2) { self.end("timed out waiting for the handshake") }
        onOpen = {
            timer.cancel()
            next()
        }
        openSocket(to: settings, describe: { "cannot connect: \($0)" }, then: logIn)
    }

    private func logIn() {
        login.greeting.encode(into: &output)
        flush()
    }

    /// - Parameter reference: the name under which the broker deduplicates; empty for no deduplication.
    package func declarePublisher(_ id: UInt8, reference: String, stream: String, then next: @escaping () -> Void) {
        while batches.count <= Int(id) { batches.append(Batch()) }
        request(.declarePublisher(id: id, reference: reference, stream: stream), then: next)
    }

    /// - Parameter offset: nil for the stream's first message.
    package func subscribe(_ id: UInt8, to stream: String, from offset: UInt64?, then next: @escaping () -> Void) {
        startOffsets[Int(id)] = offset ?? 0
        let start: StreamOffsetSpecification = offset.map { .offset($0) } ?? .first
        request(.subscribe(id: id, stream: stream, start, credit: Self.credit, properties: []), then: next)
    }

    /// RabbitMQ reports a stream as not available while its replicas start or elect a leader, so such a request is
    /// repeated until the deadline.
    private func request(
        _ command: StreamClientRequest, deadline: NIODeadline = .now() + .seconds(10), then next: @escaping () -> Void
    ) {
        guard endReason == nil else { return }
        let key = command.key
        correlation &+= 1
        let timer = eventLoop.scheduleTask(in: .seconds(30)) { self.end("the server did not answer \(key)") }
        let completion: (StreamCode) -> Void = { code in
            if code == .ok { return next() }
            guard code == .streamNotAvailable, NIODeadline.now() < deadline else {
                return self.end("the server refused \(key) with code \(code.rawValue)")
            }
            self.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(10)) {
                self.request(command, deadline: deadline, then: next)
            }
        }
        requests[correlation] = (timer, completion)
        StreamClientFrame.request(correlation: correlation, command).encode(into: &output)
        flush()
    }

    // MARK: Output

    /// Publishes a body as one AMQP 1.0 data section. The publisher must have been declared.
    package func publish(_ body: UnsafeRawBufferPointer, publisher: UInt8, id: UInt64) {
        let batch = batches[Int(publisher)]
        if batch.entries.count + body.count > Self.batchSize { writeFrame(of: publisher) }
        batch.entries.writeStreamMessage(id: id) {
            $0.writeAMQP10Descriptor(.data)
            $0.writeAMQP10(binary: body)
        }
        batch.count += 1
        flushSoon()
    }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        publish(body, publisher: UInt8(route), id: confirm ?? 0)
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

    package override func flush() {
        for publisher in batches.indices { writeFrame(of: UInt8(publisher)) }
        super.flush()
    }

    // MARK: Input

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var offset = 0
        do throws(DecodingFailure) {
            while endReason == nil, let frame = try StreamFrame(in: bytes, at: offset) {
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
            if response.key == .open { onOpen.take()?() }
        case .response(let response):
            guard let request = requests.removeValue(forKey: response.correlation) else { return }
            request.timer.cancel()
            request.completion(response.code)
        case .publishError(_, let errors):
            end("the server refused a message with code \(errors.first?.code.rawValue ?? 0)")
        case .creditError(let code, _): end("the server refused credit with code \(code.rawValue)")
        case .metadataUpdate(_, let stream): end("the server reported that \(stream) is not available")
        case .close(_, let code, let reason): end("connection closed by the server: \(code.rawValue) \(reason)")
        case .tune, .heartbeat, .metadata, .consumerUpdate: break
        }
        for reply in login.replies(to: frame) { reply.encode(into: &output) }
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
                onMessage?(chunk.subscription, offset, body)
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
