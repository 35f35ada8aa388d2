package import Primitives
import Replication
import Topology

/// What brokers say to each other past the queues: about their nodes' memory and disk, and direct replies.
///
/// Layout, little-endian, version 1: a payload is a version octet and messages one after another, each a kind octet and
/// its fields: numbers as varints.
package enum GatewayMessage: Sendable {
    /// Memory and disk of the sender.
    case resources(NodeResources)
    case directReply(DirectReplyMessage)
    /// What the sender has of what is limited.
    case usage([Usage: Int])
    case question(NodeQuestion)
    /// To a queue's leader, behind the commands that hold the message: it is traced.
    case trace(String, in: GroupID)
}

extension GatewayMessage {
    package static let version = GatewayPayload.messages.rawValue
    /// Most bytes of one stored message.
    static let messageLimit = 1 << 30

    /// Appends kind and fields.
    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .resources(let resources):
            writer.write(UInt8(14))
            writer.writeVarint(UInt64(resources.alarms.rawValue))
            // The highest number stands for what could not be measured.
            let (reading, limits) = (resources.reading, resources.limits)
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
        case .question(.question(let number, let text)):
            writer.write(UInt8(17))
            writer.writeVarint(number)
            writer.writeLengthPrefixed(text)
        case .question(.answer(let number, let text)):
            writer.write(UInt8(18))
            writer.writeVarint(number)
            writer.writeLengthPrefixed(text)
        case .trace(let trace, let group):
            writer.write(UInt8(19))
            writer.writeVarint(group.rawValue)
            writer.writeLengthPrefixed(trace)
        }
    }

    /// Reads one message.
    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let kind = try reader.read(UInt8.self)
        switch kind {
        case 14: self = .resources(try reader.resources())
        case 15: self = .directReply(try DirectReplyMessage(decoding: &reader))
        case 16: self = .usage(try reader.usage())
        case 17: self = .question(.question(try reader.readVarint(), try reader.question()))
        case 18: self = .question(.answer(try reader.readVarint(), try reader.question()))
        case 19:
            let group = GroupID(try reader.readVarint())
            self = .trace(try reader.name(), in: group)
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

    fileprivate mutating func question() throws(DecodingFailure) -> Bytes {
        Bytes(copying: try readLengthPrefixed(limit: NodeQuestion.limit))
    }

    fileprivate mutating func name() throws(DecodingFailure) -> String {
        guard let name = String(validating: try readLengthPrefixed(limit: 255), as: UTF8.self) else {
            throw .invalid("name")
        }
        return name
    }
}
