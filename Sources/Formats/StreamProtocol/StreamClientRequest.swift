package import Primitives

/// A command of a client that the server answers with a `StreamResponse`.
package enum StreamClientRequest: Hashable, Sendable {
    case peerProperties([StreamProperty])
    case saslHandshake
    case saslAuthenticate(mechanism: String, data: Bytes)
    case open(virtualHost: String)
    case close(StreamCode, reason: String)
    case exchangeCommandVersions([StreamCommandVersions])

    /// An empty reference turns deduplication off.
    case declarePublisher(id: UInt8, reference: String, stream: String)
    case deletePublisher(id: UInt8)
    case queryPublisherSequence(reference: String, stream: String)

    case subscribe(id: UInt8, stream: String, StreamOffsetSpecification, credit: UInt16, properties: [StreamProperty])
    case unsubscribe(id: UInt8)
    case queryOffset(reference: String, stream: String)
    case resolveOffsetSpec(stream: String, StreamOffsetSpecification, properties: [StreamProperty])

    case create(stream: String, arguments: [StreamProperty])
    case delete(stream: String)
    case metadata(streams: [String])
    case streamStats(stream: String)

    case createSuperStream(name: String, partitions: [String], bindingKeys: [String], arguments: [StreamProperty])
    case deleteSuperStream(name: String)
    case route(key: String, superStream: String)
    case partitions(superStream: String)

    package var key: StreamKey {
        switch self {
        case .peerProperties: .peerProperties
        case .saslHandshake: .saslHandshake
        case .saslAuthenticate: .saslAuthenticate
        case .open: .open
        case .close: .close
        case .exchangeCommandVersions: .exchangeCommandVersions
        case .declarePublisher: .declarePublisher
        case .deletePublisher: .deletePublisher
        case .queryPublisherSequence: .queryPublisherSequence
        case .subscribe: .subscribe
        case .unsubscribe: .unsubscribe
        case .queryOffset: .queryOffset
        case .resolveOffsetSpec: .resolveOffsetSpec
        case .create: .create
        case .delete: .delete
        case .metadata: .metadata
        case .streamStats: .streamStats
        case .createSuperStream: .createSuperStream
        case .deleteSuperStream: .deleteSuperStream
        case .route: .route
        case .partitions: .partitions
        }
    }

    init(_ key: StreamKey, decoding reader: inout ByteReader) throws(DecodingFailure) {
        func start(_ reader: inout ByteReader) throws(DecodingFailure) -> StreamOffsetSpecification {
            guard let specification = try reader.readOffsetSpecification() else { throw .invalid("offset type") }
            return specification
        }
        switch key {
        case .peerProperties: self = .peerProperties(try reader.readProperties())
        case .saslHandshake: self = .saslHandshake
        case .saslAuthenticate:
            let mechanism = try reader.readText()
            let length = try reader.readBigEndian(Int32.self)
            self = .saslAuthenticate(
                mechanism: mechanism, data: Bytes(copying: try reader.readBytes(length == -1 ? 0 : Int(length))))
        case .open: self = .open(virtualHost: try reader.readText())
        case .close: self = .close(try reader.readCode(), reason: try reader.readText())
        case .exchangeCommandVersions: self = .exchangeCommandVersions(try reader.readCommandVersions())
        case .declarePublisher:
            self = .declarePublisher(
                id: try reader.read(), reference: try reader.readText(), stream: try reader.readText())
        case .deletePublisher: self = .deletePublisher(id: try reader.read())
        case .queryPublisherSequence:
            self = .queryPublisherSequence(reference: try reader.readText(), stream: try reader.readText())
        case .subscribe:
            self = .subscribe(
                id: try reader.read(), stream: try reader.readText(), try start(&reader),
                credit: try reader.readBigEndian(), properties: try reader.readProperties())
        case .unsubscribe: self = .unsubscribe(id: try reader.read())
        case .queryOffset: self = .queryOffset(reference: try reader.readText(), stream: try reader.readText())
        case .resolveOffsetSpec:
            self = .resolveOffsetSpec(
                stream: try reader.readText(), try start(&reader), properties: try reader.readProperties())
        case .create: self = .create(stream: try reader.readText(), arguments: try reader.readProperties())
        case .delete: self = .delete(stream: try reader.readText())
        case .metadata: self = .metadata(streams: try reader.readTexts())
        case .streamStats: self = .streamStats(stream: try reader.readText())
        case .createSuperStream:
            self = .createSuperStream(
                name: try reader.readText(), partitions: try reader.readTexts(), bindingKeys: try reader.readTexts(),
                arguments: try reader.readProperties())
        case .deleteSuperStream: self = .deleteSuperStream(name: try reader.readText())
        case .route: self = .route(key: try reader.readText(), superStream: try reader.readText())
        case .partitions: self = .partitions(superStream: try reader.readText())
        default: throw .invalid("command")
        }
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .peerProperties(let properties): writer.writeProperties(properties)
        case .saslHandshake: break
        case .saslAuthenticate(let mechanism, let data):
            writer.writeText(mechanism)
            writer.writeBigEndian(Int32(data.count))
            writer.write(data)
        case .open(let name), .delete(let name), .streamStats(let name), .deleteSuperStream(let name),
            .partitions(let name):
            writer.writeText(name)
        case .close(let code, let reason):
            writer.writeBigEndian(code.rawValue)
            writer.writeText(reason)
        case .exchangeCommandVersions(let versions): writer.writeCommandVersions(versions)
        case .declarePublisher(let id, let reference, let stream):
            writer.write(id)
            writer.writeText(reference)
            writer.writeText(stream)
        case .deletePublisher(let id), .unsubscribe(let id): writer.write(id)
        case .queryPublisherSequence(let name, let stream), .queryOffset(let name, let stream),
            .route(let name, let stream):
            writer.writeText(name)
            writer.writeText(stream)
        case .subscribe(let id, let stream, let start, let credit, let properties):
            writer.write(id)
            writer.writeText(stream)
            writer.writeOffsetSpecification(start)
            writer.writeBigEndian(credit)
            writer.writeProperties(properties)
        case .resolveOffsetSpec(let stream, let start, let properties):
            writer.writeText(stream)
            writer.writeOffsetSpecification(start)
            writer.writeProperties(properties)
        case .create(let stream, let arguments):
            writer.writeText(stream)
            writer.writeProperties(arguments)
        case .metadata(let streams): writer.writeTexts(streams)
        case .createSuperStream(let name, let partitions, let bindingKeys, let arguments):
            writer.writeText(name)
            writer.writeTexts(partitions)
            writer.writeTexts(bindingKeys)
            writer.writeProperties(arguments)
        }
    }
}
