import Primitives

/// The server's answer to a `StreamClientRequest` other than Metadata.
package struct StreamResponse: Hashable, Sendable {
    package struct Statistic: Hashable, Sendable {
        package var name: String
        package var value: Int64

        package init(_ name: String, _ value: Int64) {
            self.name = name
            self.value = value
        }
    }

    /// The fields after the code. The command decides which case applies.
    package enum Content: Hashable, Sendable {
        case empty
        /// PeerProperties and Open.
        case properties([StreamProperty])
        /// SaslHandshake, Route and Partitions.
        case names([String])
        /// QueryPublisherSequence, QueryOffset and ResolveOffsetSpec.
        case number(UInt64)
        case versions([StreamCommandVersions])
        case statistics([Statistic])

        /// The empty content of a response to this command. Clients expect these fields in error responses too.
        fileprivate init(blank key: StreamKey) {
            switch key {
            case .peerProperties, .open: self = .properties([])
            case .saslHandshake, .route, .partitions: self = .names([])
            case .queryPublisherSequence, .queryOffset, .resolveOffsetSpec: self = .number(0)
            case .exchangeCommandVersions: self = .versions([])
            case .streamStats: self = .statistics([])
            default: self = .empty
            }
        }
    }

    package var key: StreamKey
    package var correlation: UInt32
    package var code: StreamCode
    package var content: Content

    /// - Parameter content: nil for the command's fields without values.
    package init(_ key: StreamKey, correlation: UInt32, code: StreamCode = .ok, content: Content? = nil) {
        self.key = key
        self.correlation = correlation
        self.code = code
        self.content = content ?? Content(blank: key)
    }

    init(_ key: StreamKey, decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(key, correlation: try reader.readBigEndian(), code: try reader.readCode())
        guard !reader.isAtEnd else { return }
        switch content {
        case .empty: break
        case .properties: content = .properties(try reader.readProperties())
        case .names: content = .names(try reader.readTexts())
        case .number:
            // The offset type, which is always that of an absolute offset.
            if key == .resolveOffsetSpec { try reader.skip(2) }
            content = .number(try reader.readBigEndian())
        case .versions: content = .versions(try reader.readCommandVersions())
        case .statistics:
            content = .statistics(
                try reader.readItems { reader throws(DecodingFailure) in
                    Statistic(try reader.readText(), try reader.readBigEndian())
                })
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeBigEndian(correlation)
        writer.writeBigEndian(code.rawValue)
        switch content {
        case .empty: break
        case .properties(let properties): writer.writeProperties(properties)
        case .names(let names): writer.writeTexts(names)
        case .number(let offset) where key == .resolveOffsetSpec: writer.writeOffsetSpecification(.offset(offset))
        case .number(let number): writer.writeBigEndian(number)
        case .versions(let versions): writer.writeCommandVersions(versions)
        case .statistics(let statistics):
            writer.writeItems(statistics) {
                $0.writeText($1.name)
                $0.writeBigEndian($1.value)
            }
        }
    }
}

/// The answer to Metadata: the nodes that serve some streams.
package struct StreamMetadata: Hashable, Sendable {
    package struct Broker: Hashable, Sendable {
        package var reference: UInt16
        package var host: String
        package var port: UInt32

        package init(reference: UInt16, host: String, port: UInt32) {
            self.reference = reference
            self.host = host
            self.port = port
        }
    }

    package struct Stream: Hashable, Sendable {
        package static let noLeader = UInt16.max

        package var name: String
        package var code: StreamCode
        /// The `Broker.reference`s of the leader and the replicas.
        package var leader: UInt16
        package var replicas: [UInt16]

        package init(name: String, code: StreamCode, leader: UInt16, replicas: [UInt16]) {
            self.name = name
            self.code = code
            self.leader = leader
            self.replicas = replicas
        }
    }

    package var brokers: [Broker]
    package var streams: [Stream]

    package init(brokers: [Broker], streams: [Stream]) {
        self.brokers = brokers
        self.streams = streams
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        brokers = try reader.readItems { reader throws(DecodingFailure) in
            Broker(reference: try reader.readBigEndian(), host: try reader.readText(), port: try reader.readBigEndian())
        }
        streams = try reader.readItems { reader throws(DecodingFailure) in
            Stream(
                name: try reader.readText(), code: try reader.readCode(), leader: try reader.readBigEndian(),
                replicas: try reader.readItems { reader throws(DecodingFailure) in
                    try reader.readBigEndian(UInt16.self)
                })
        }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeItems(brokers) {
            $0.writeBigEndian($1.reference)
            $0.writeText($1.host)
            $0.writeBigEndian($1.port)
        }
        writer.writeItems(streams) { writer, stream in
            writer.writeText(stream.name)
            writer.writeBigEndian(stream.code.rawValue)
            writer.writeBigEndian(stream.leader)
            writer.writeItems(stream.replicas) { $0.writeBigEndian($1) }
        }
    }
}
