import AMQP
import Primitives

/// Turns the bytes that a broker sends to a link into methods and messages.
package struct FrameDecoder: ~Copyable {
    enum Event {
        case method(Method, channel: UInt16)
        case delivery(LinkMessage)
        case confirm(tag: UInt64, multiple: Bool, isAck: Bool)
        /// A mandatory message had no route.
        case returned
        case start(StreamStart)
    }

    /// RabbitMQ's highest `max_message_size`.
    private static let bodyLimit: UInt64 = 512 << 20

    private var parser = FrameParser(maximumFrameSize: LinkConnection.frameLimit)
    /// The bytes of an incomplete frame, followed by what has arrived since.
    private var input = ByteWriter()
    /// The size at which `input` holds a whole frame.
    private var neededBytes = 0
    private var progress = ContentProgress()
    private var message = LinkMessage()
    private var isReturn = false
    private var body = ByteWriter()

    package init() {}

    var partialBytes: Int { input.count + body.count }

    /// Appends the events that the bytes complete. After an error, the decoder must not be used again.
    mutating func decode(_ bytes: UnsafeRawBufferPointer, into events: inout [Event]) throws(AMQPError) {
        input.write(bytes)
        guard input.count >= neededBytes else { return }
        let chunk = input.take()
        try chunk.withUnsafeBytes { buffer throws(AMQPError) in
            var offset = 0
            while let frame = try parser.next(buffer, at: &offset) {
                let payload = UnsafeRawBufferPointer(rebasing: buffer[frame.payload])
                if let event = try handle(frame, payload, of: chunk) { events.append(event) }
            }
            input.write(UnsafeRawBufferPointer(rebasing: buffer[offset...]))
            neededBytes = 0
            guard buffer.count - offset >= FrameFormat.headerLength else { return }
            let size = UInt32(bigEndian: buffer.loadUnaligned(fromByteOffset: offset + 3, as: UInt32.self))
            neededBytes = Int(size) + FrameFormat.overhead
        }
    }

    /// Decodes bytes and returns the number of events, or nil if the bytes are malformed. The fuzzer calls this.
    package mutating func countEvents(in bytes: UnsafeRawBufferPointer) -> Int? {
        var events: [Event] = []
        return (try? decode(bytes, into: &events)).map { events.count }
    }

    private mutating func handle(
        _ frame: Frame, _ payload: UnsafeRawBufferPointer, of chunk: Bytes
    ) throws(AMQPError) -> Event? {
        switch frame.type {
        case .heartbeat: return nil
        // Only one channel has messages, but the methods of others may come between their frames.
        case .method where frame.channel != LinkConnection.dataChannel:
            return .method(try Method(payload: payload), channel: frame.channel)
        case .method: return try decodeMethod(payload, chunk[frame.payload])
        case .header:
            let header = try ContentHeader(payload: payload)
            guard header.bodySize <= FrameDecoder.bodyLimit else { throw .frame("body of \(header.bodySize) bytes") }
            let isComplete = try progress.header(bodySize: header.bodySize)
            message.properties = chunk[frame.payload.upperBound - header.properties.count..<frame.payload.upperBound]
            return isComplete ? finishMessage() : nil
        case .body:
            let isComplete = try progress.body(count: payload.count)
            if isComplete && body.isEmpty {
                message.body = chunk[frame.payload]
            } else {
                body.write(payload)
                if isComplete { message.body = body.take() }
            }
            return isComplete ? finishMessage() : nil
        }
    }

    private mutating func decodeMethod(_ payload: UnsafeRawBufferPointer, _ bytes: Bytes) throws(AMQPError) -> Event? {
        let id = MethodID.peek(payload)
        // A broker may close the channel in the middle of a message.
        if id != ChannelClose.id { try progress.method(hasContent: id == BasicDeliver.id || id == BasicReturn.id) }
        switch id {
        case BasicDeliver.id:
            do { try readDelivery(payload, bytes) } catch {
                throw .syntax(error, in: BasicDeliver.id, name: BasicDeliver.name)
            }
        case BasicReturn.id: isReturn = true
        case BasicAck.id:
            let ack = try BasicAck(payload: payload)
            return .confirm(tag: ack.deliveryTag, multiple: ack.multiple, isAck: true)
        case BasicNack.id:
            let nack = try BasicNack(payload: payload)
            return .confirm(tag: nack.deliveryTag, multiple: nack.multiple, isAck: false)
        case let id? where id.classID == LinkFrame.classID:
            switch try LinkFrame(payload: payload) {
            case .mark(let identity, _): message.identity = identity
            case .start(let start): return .start(start)
            case .round, .origin: throw .commandInvalid("unexpected method of a link")
            }
        default: return .method(try Method(payload: payload), channel: LinkConnection.dataChannel)
        }
        return nil
    }

    /// Reads `basic.deliver` in place, because routing keys need not be UTF-8.
    private mutating func readDelivery(_ payload: UnsafeRawBufferPointer, _ bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(payload)
        try reader.skip(4)
        _ = try reader.readShortBytes()
        message.deliveryTag = try reader.readBigEndian()
        message.isRedelivered = try reader.read(UInt8.self) & 1 != 0
        let exchange = try reader.readShortBytes().count
        message.exchange = bytes[reader.offset - exchange..<reader.offset]
        let key = try reader.readShortBytes().count
        message.routingKey = bytes[reader.offset - key..<reader.offset]
    }

    private mutating func finishMessage() -> Event {
        defer {
            message = LinkMessage()
            isReturn = false
        }
        return isReturn ? .returned : .delivery(message)
    }
}
