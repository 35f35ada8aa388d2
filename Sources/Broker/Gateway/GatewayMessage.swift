import NodeTypes
package import Primitives
import Topology

/// A message that gateways exchange directly instead of through a queue, such as a resource report or a direct reply.
///
/// Layout (version 1, little-endian): a payload is a version byte followed by messages. Each message is a kind byte
/// followed by its fields. Numbers are varints.
package enum GatewayMessage: Sendable {
    /// The sender's memory and disk readings, limits and alarms.
    case resources(NodeResources)
    case directReply(DirectReplyMessage)
    /// The sender's counts towards the limits of virtual hosts and users.
    case usage([Usage: Int])
    case rpc(NodeRPC)
    /// Asks whether a stream has a consumer; see `StreamConsumerSearch`.
    case consumerQuery(UInt64, of: GroupID, from: GatewayID)
    case consumerAnswer(UInt64, isFound: Bool)
    /// Tells a queue's leader that a message is traced. It is sent after the commands that contain the message.
    case trace(String, in: GroupID)
    /// The number of deduplication keys that the sender can keep per replica.
    case keyCeiling(Int)
}

extension GatewayMessage {
    package static let version = GatewayPayload.messages.rawValue
    static let messageLimit = 1 << 30

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .resources(let resources):
            writer.write(UInt8(14))
            writer.writeVarint(UInt64(resources.alarms.rawValue))
            // The maximum value means that a measurement is unavailable.
            let reading = resources.reading
            let limits = resources.limits
            for number in [reading.memoryUsed ?? .max, limits.memory, reading.diskFree ?? .max, limits.diskFree] {
                writer.writeVarint(number)
            }
        case .directReply(let message):
            writer.write(UInt8(15))
            message.encode(into: &writer)
        case .usage(let counts):
            writer.write(UInt8(16))
            writer.writeVarint(UInt64(counts.count))
            for (usage, count) in counts { usage.encode(count, into: &writer) }
        case .rpc(.request(let number, let text)):
            writer.write(UInt8(17))
            writer.writeVarint(number)
            writer.writeLengthPrefixed(text)
        case .rpc(.answer(let number, let text)):
            writer.write(UInt8(18))
            writer.writeVarint(number)
            writer.writeLengthPrefixed(text)
        case .consumerQuery(let number, let stream, let origin):
            writer.write(UInt8(30))
            writer.writeVarint(number)
            writer.writeVarint(stream.rawValue)
            writer.write(origin.node.rawValue)
            writer.write(origin.loop)
        case .consumerAnswer(let number, let isFound):
            writer.write(UInt8(31))
            writer.writeVarint(number)
            writer.write(UInt8(isFound ? 1 : 0))
        case .trace(let trace, let group):
            writer.write(UInt8(19))
            writer.writeVarint(group.rawValue)
            writer.writeLengthPrefixed(trace)
        case .keyCeiling(let count):
            writer.write(UInt8(20))
            writer.writeVarint(UInt64(count))
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let kind = try reader.read(UInt8.self)
        switch kind {
        case 14: self = .resources(try reader.resources())
        case 15: self = .directReply(try DirectReplyMessage(decoding: &reader))
        case 16: self = .usage(try reader.usage())
        case 17: self = .rpc(.request(try reader.readVarint(), try reader.rpcPayload()))
        case 18: self = .rpc(.answer(try reader.readVarint(), try reader.rpcPayload()))
        case 30:
            self = .consumerQuery(
                try reader.readVarint(), of: GroupID(try reader.readVarint()),
                from: GatewayID(node: NodeID(try reader.read()), loop: try reader.read()))
        case 31: self = .consumerAnswer(try reader.readVarint(), isFound: try reader.read(UInt8.self) != 0)
        case 19:
            let group = GroupID(try reader.readVarint())
            self = .trace(try reader.name(), in: group)
        case 20: self = .keyCeiling(Int(clamping: try reader.readVarint()))
        default: throw .invalid("gateway message kind")
        }
    }
}

extension Usage {
    fileprivate func encode(_ count: Int, into writer: inout ByteWriter) {
        switch owner {
        case .virtualHost(let name):
            writer.write(UInt8(1))
            writer.writeLengthPrefixed(name)
        case .user(let name):
            writer.write(UInt8(2))
            writer.writeLengthPrefixed(name)
        }
        writer.writeLengthPrefixed(limit.rawValue)
        writer.writeVarint(UInt64(count))
    }
}

extension ByteReader {
    fileprivate mutating func resources() throws(DecodingFailure) -> NodeResources {
        guard let alarms = UInt8(exactly: try readVarint()) else { throw .invalid("alarms") }
        let memoryUsed = try readVarint()
        let memoryLimit = try readVarint()
        let diskFree = try readVarint()
        return NodeResources(
            reading: ResourceReading(
                memoryUsed: memoryUsed == .max ? nil : memoryUsed, diskFree: diskFree == .max ? nil : diskFree),
            limits: ResourceLimits(memory: memoryLimit, diskFree: try readVarint()),
            alarms: ResourceAlarms(rawValue: alarms))
    }

    fileprivate mutating func usage() throws(DecodingFailure) -> [Usage: Int] {
        var counts: [Usage: Int] = [:]
        for _ in 0..<(try readVarint()) {
            let kind = try read(UInt8.self)
            let name = try name()
            guard (1...2).contains(kind), let limit = UsageLimit(rawValue: try self.name()),
                let count = Int32(exactly: try readVarint())
            else { throw .invalid("usage") }
            counts[Usage(limit, of: kind == 1 ? .virtualHost(name) : .user(name))] = Int(count)
        }
        return counts
    }

    fileprivate mutating func rpcPayload() throws(DecodingFailure) -> Bytes {
        Bytes(copying: try readLengthPrefixed(limit: NodeRPC.limit))
    }

    fileprivate mutating func name() throws(DecodingFailure) -> String {
        guard let name = String(validating: try readLengthPrefixed(limit: 255), as: UTF8.self) else {
            throw .invalid("name")
        }
        return name
    }
}
