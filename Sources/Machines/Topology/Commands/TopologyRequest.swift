package import Primitives

/// Identifies a proposal, so that the proposer can find its outcome when the local replica applies the command.
package struct TopologyRequestID: Hashable, Sendable {
    /// The proposer.
    package var node: NodeID
    /// The proposer's incarnation, which lets `counter` start again after a restart.
    package var incarnation: Incarnation
    /// Counts the node's proposals in this incarnation.
    package var counter: UInt64

    /// The ID for changes that no request caused.
    package static let none = TopologyRequestID(node: NodeID(0), incarnation: Incarnation(0), counter: 0)

    package init(node: NodeID, incarnation: Incarnation, counter: UInt64) {
        self.node = node
        self.incarnation = incarnation
        self.counter = counter
    }
}

/// A command and its request ID: the unit of the metadata log. An entry's command headers are a sequence of requests,
/// so a leader concatenates them without decoding.
///
/// Layout, little-endian, version 1: varint length of what follows; u8 version, u16 node, u32 incarnation, u64 counter,
/// u8 command, its fields.
package struct TopologyRequest: Hashable, Sendable {
    /// In encoded bytes.
    package static let sizeLimit = 1 << 19
    static let version: UInt8 = 1

    package var id: TopologyRequestID
    package var command: TopologyCommand

    package init(id: TopologyRequestID, command: TopologyCommand) {
        self.id = id
        self.command = command
    }

    /// Appends the encoding. A request larger than `sizeLimit` fails `validate` at the leader.
    package func encode(into writer: inout ByteWriter) {
        var payload = ByteWriter(capacity: 128)
        payload.write(TopologyRequest.version)
        payload.write(id.node.rawValue)
        payload.write(id.incarnation.rawValue)
        payload.write(id.counter)
        command.encode(into: &payload)
        writer.writeLengthPrefixed(payload.take())
    }

    /// Reads one request. Throws `DecodingFailure` for anything that is not exactly one.
    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var payload = ByteReader(try reader.readLengthPrefixed(limit: TopologyRequest.sizeLimit))
        self = try TopologyRequest.parse(&payload).get()
    }

    /// Checks untrusted requests, as a leader must before it proposes them, and returns how many there are.
    /// Throws `DecodingFailure` unless all parse.
    package static func validate(_ headers: UnsafeRawBufferPointer) throws(DecodingFailure) -> Int {
        var reader = ByteReader(headers)
        var count = 0
        while !reader.isAtEnd {
            let request = try TopologyRequest(decoding: &reader)
            // The state stores the counter and does arithmetic on it, so it must be bounded.
            guard request.id.counter <= CounterBound.received else { throw .invalid("request counter") }
            count += 1
            guard count <= EntryHeader.commandLimit else { throw .invalid("request count") }
        }
        return count
    }

    /// A request read from the log, or only its ID if this release cannot decode the command.
    enum Parsed {
        case known(TopologyRequest)
        case unknown(TopologyRequestID)

        func get() throws(DecodingFailure) -> TopologyRequest {
            switch self {
            case .known(let request): return request
            case .unknown: throw .invalid("command")
            }
        }
    }
}

extension TopologyRequest {
    /// Reads the payload of a request; a command that does not parse is `unknown`.
    static func parse(_ reader: inout ByteReader) throws(DecodingFailure) -> Parsed {
        guard try reader.read(UInt8.self) == version else { throw .invalid("request version") }
        let id = TopologyRequestID(
            node: NodeID(try reader.read()), incarnation: Incarnation(try reader.read()), counter: try reader.read())
        guard let command = try? TopologyCommand(decoding: &reader), reader.isAtEnd else { return .unknown(id) }
        return .known(TopologyRequest(id: id, command: command))
    }
}

extension TopologyCommand {
    /// Why a leader would reject the command; nil if it is valid.
    package var problem: String? {
        var writer = ByteWriter()
        TopologyRequest(id: .none, command: self).encode(into: &writer)
        guard writer.count <= TopologyRequest.sizeLimit else {
            return "it needs more than \(TopologyRequest.sizeLimit) bytes of metadata"
        }
        do throws(DecodingFailure) {
            _ = try writer.withUnsafeBytes { bytes throws(DecodingFailure) in try TopologyRequest.validate(bytes) }
            return nil
        } catch {
            return "it has a name or text that is too long, too many arguments, or arguments that are nested more than "
                + "\(TopologyLimit.depth) levels deep"
        }
    }
}
