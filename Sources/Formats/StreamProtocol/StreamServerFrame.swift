package import Primitives

/// A frame that a server sends. `StreamDeliverFrame` and `StreamConfirmFrame` read the other two types in place.
package enum StreamServerFrame: Hashable, Sendable {
    package struct PublishError: Hashable, Sendable {
        package var id: UInt64
        package var code: StreamCode

        package init(id: UInt64, code: StreamCode) {
            self.id = id
            self.code = code
        }
    }

    package static let errorLimit = 65_536

    case response(StreamResponse)
    case metadata(correlation: UInt32, StreamMetadata)
    /// The limits that the server offers. The heartbeat is in seconds, and 0 means no limit.
    case tune(frameMax: UInt32, heartbeat: UInt32)
    case heartbeat
    case publishError(publisher: UInt8, [PublishError])
    case creditError(StreamCode, subscription: UInt8)
    /// The server has dropped the connection's publishers and subscriptions of this stream.
    case metadataUpdate(StreamCode, stream: String)
    case consumerUpdate(correlation: UInt32, subscription: UInt8, isActive: Bool)
    case close(correlation: UInt32, StreamCode, reason: String)

    package init(_ frame: StreamFrame) throws(DecodingFailure) {
        var reader = ByteReader(frame.content)
        switch (frame.key, frame.isResponse) {
        case (.tune, _): self = .tune(frameMax: try reader.readBigEndian(), heartbeat: try reader.readBigEndian())
        case (.heartbeat, _): self = .heartbeat
        case (.publishError, false):
            self = .publishError(
                publisher: try reader.read(),
                try reader.readItems { reader throws(DecodingFailure) in
                    PublishError(id: try reader.readBigEndian(), code: try reader.readCode())
                })
        case (.metadataUpdate, false): self = .metadataUpdate(try reader.readCode(), stream: try reader.readText())
        case (.consumerUpdate, false):
            self = .consumerUpdate(
                correlation: try reader.readBigEndian(), subscription: try reader.read(),
                isActive: try reader.read(UInt8.self) != 0)
        case (.close, false):
            self = .close(correlation: try reader.readBigEndian(), try reader.readCode(), reason: try reader.readText())
        case (.credit, true): self = .creditError(try reader.readCode(), subscription: try reader.read())
        case (.metadata, true):
            self = .metadata(correlation: try reader.readBigEndian(), try StreamMetadata(decoding: &reader))
        case (let key?, true): self = .response(try StreamResponse(key, decoding: &reader))
        default: throw .invalid("command")
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .response(let response):
            writer.writeStreamFrame(response.key, isResponse: true) { response.encode(into: &$0) }
        case .metadata(let correlation, let metadata):
            writer.writeStreamFrame(.metadata, isResponse: true) {
                $0.writeBigEndian(correlation)
                metadata.encode(into: &$0)
            }
        case .tune(let frameMax, let heartbeat):
            writer.writeStreamFrame(.tune) {
                $0.writeBigEndian(frameMax)
                $0.writeBigEndian(heartbeat)
            }
        case .heartbeat: writer.writeStreamFrame(.heartbeat) { _ in }
        case .publishError(let publisher, let errors):
            writer.writeStreamFrame(.publishError) { writer in
                writer.write(publisher)
                writer.writeItems(errors) {
                    $0.writeBigEndian($1.id)
                    $0.writeBigEndian($1.code.rawValue)
                }
            }
        case .creditError(let code, let subscription):
            writer.writeStreamFrame(.credit, isResponse: true) {
                $0.writeBigEndian(code.rawValue)
                $0.write(subscription)
            }
        case .metadataUpdate(let code, let stream):
            writer.writeStreamFrame(.metadataUpdate) {
                $0.writeBigEndian(code.rawValue)
                $0.writeText(stream)
            }
        case .consumerUpdate(let correlation, let subscription, let isActive):
            writer.writeStreamFrame(.consumerUpdate) {
                $0.writeBigEndian(correlation)
                $0.write(subscription)
                $0.write(isActive ? 1 : 0 as UInt8)
            }
        case .close(let correlation, let code, let reason):
            writer.writeStreamFrame(.close) {
                $0.writeBigEndian(correlation)
                $0.writeBigEndian(code.rawValue)
                $0.writeText(reason)
            }
        }
    }
}
