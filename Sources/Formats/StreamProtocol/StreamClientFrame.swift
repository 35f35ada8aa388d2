package import Primitives

/// A frame that a client sends, other than Publish, which `StreamPublishFrame` reads in place.
package enum StreamClientFrame: Hashable, Sendable {
    case request(correlation: UInt32, StreamClientRequest)
    /// The limits that the client accepts. The heartbeat is in seconds, and 0 means no limit.
    case tune(frameMax: UInt32, heartbeat: UInt32)
    case heartbeat
    case credit(subscription: UInt8, chunks: UInt16)
    case storeOffset(reference: String, stream: String, offset: UInt64)
    /// The response to ConsumerUpdate. Without a position, the subscription's position applies.
    case consumerUpdated(correlation: UInt32, StreamCode, StreamOffsetSpecification?)
    /// The response to the server's Close.
    case closed(correlation: UInt32, StreamCode)

    /// Decodes a frame. Bytes after the last field are ignored, because some clients send them.
    package init(_ frame: StreamFrame) throws(DecodingFailure) {
        var reader = ByteReader(frame.content)
        switch (frame.key, frame.isResponse) {
        // Clients disagree on whether Tune and ConsumerUpdate have the response bit.
        case (.tune, _): self = .tune(frameMax: try reader.readBigEndian(), heartbeat: try reader.readBigEndian())
        case (.consumerUpdate, _):
            self = .consumerUpdated(
                correlation: try reader.readBigEndian(), try reader.readCode(),
                reader.isAtEnd ? nil : try reader.readOffsetSpecification())
        case (.close, true): self = .closed(correlation: try reader.readBigEndian(), try reader.readCode())
        case (.heartbeat, false): self = .heartbeat
        case (.credit, false): self = .credit(subscription: try reader.read(), chunks: try reader.readBigEndian())
        case (.storeOffset, false):
            self = .storeOffset(
                reference: try reader.readText(), stream: try reader.readText(), offset: try reader.readBigEndian())
        case (let key?, false):
            self = .request(correlation: try reader.readBigEndian(), try StreamClientRequest(key, decoding: &reader))
        default: throw .invalid("command")
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .request(let correlation, let request):
            writer.writeStreamFrame(request.key) {
                $0.writeBigEndian(correlation)
                request.encode(into: &$0)
            }
        case .tune(let frameMax, let heartbeat):
            writer.writeStreamFrame(.tune, isResponse: true) {
                $0.writeBigEndian(frameMax)
                $0.writeBigEndian(heartbeat)
            }
        case .heartbeat: writer.writeStreamFrame(.heartbeat) { _ in }
        case .credit(let subscription, let chunks):
            writer.writeStreamFrame(.credit) {
                $0.write(subscription)
                $0.writeBigEndian(chunks)
            }
        case .storeOffset(let reference, let stream, let offset):
            writer.writeStreamFrame(.storeOffset) {
                $0.writeText(reference)
                $0.writeText(stream)
                $0.writeBigEndian(offset)
            }
        case .consumerUpdated(let correlation, let code, let start):
            writer.writeStreamFrame(.consumerUpdate, isResponse: true) {
                $0.writeBigEndian(correlation)
                $0.writeBigEndian(code.rawValue)
                $0.writeOffsetSpecification(start)
            }
        case .closed(let correlation, let code):
            writer.writeStreamFrame(.close, isResponse: true) {
                $0.writeBigEndian(correlation)
                $0.writeBigEndian(code.rawValue)
            }
        }
    }
}
