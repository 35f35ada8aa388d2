package import Primitives

package struct StreamRetention: Hashable, Sendable {
    /// The age in milliseconds at which a chunk is removed.
    package var maxAge: UInt64?
    /// The maximum size of the messages before compression. The newest chunk is kept even if it is larger.
    package var maxBytes: UInt64?

    package init(maxAge: UInt64? = nil, maxBytes: UInt64? = nil) {
        self.maxAge = maxAge
        self.maxBytes = maxBytes
    }

    package var isUnlimited: Bool { maxAge == nil && maxBytes == nil }
}

/// A replicated change of a stream other than a publish.
package enum StreamCommand: Hashable, Sendable {
    /// Turns a new queue's Raft group into a stream, and has no effect afterwards. Every session sends it first, so no
    /// message can arrive before it.
    case create(initialOffset: UInt64)
    /// Starts or stops appending a queue's acknowledged messages to its archive (message history).
    case keepHistory(Bool)
    case trim(before: UInt64)
    case storeOffset(name: String, offset: UInt64)
    case deleteOffset(name: String)
    /// Adds one of the session's consumers to a single active consumer group.
    ///
    /// - Parameter partition: the stream's index in its super stream; nil for a plain stream.
    case join(group: String, consumer: UInt64, partition: UInt32?)
    case leave(group: String, consumer: UInt64)
    /// The active consumer has stopped reading, as `StreamGroupStatus.isHandingOver` asked it to.
    case release(group: String, consumer: UInt64)
    /// Checks that a restore from a backup has reached an offset. An empty stream skips ahead to it.
    case restore(offset: UInt64)
    /// Raises the highest publishing ID of a reference to the one in a backup.
    case restoreSequence(reference: String, id: UInt64)
    /// Lets readers skip records that no replica has.
    case giveUp(Range<UInt64>)
    case copy(StreamCopyCommand)

    /// The maximum length in bytes of the name of a consumer, a group or a publisher.
    package static let nameLimit = 255
}

extension StreamCommand {
    package func encode(into writer: inout ByteWriter) {
        func write(_ tag: UInt8, _ name: String?, _ number: UInt64?) {
            writer.write(tag)
            if let name { writer.writeLengthPrefixed(name) }
            if let number { writer.writeVarint(number) }
        }
        switch self {
        case .create(let offset): write(1, nil, offset)
        case .keepHistory(let isKept): write(2, nil, isKept ? 1 : 0)
        case .trim(let offset): write(3, nil, offset)
        case .storeOffset(let name, let offset): write(4, name, offset)
        case .deleteOffset(let name): write(5, name, nil)
        case .join(let group, let consumer, let partition):
            write(6, group, consumer)
            writer.writeOptionalVarint(partition.map { UInt64($0) })
        case .leave(let group, let consumer): write(7, group, consumer)
        case .release(let group, let consumer): write(8, group, consumer)
        case .restore(let offset): write(9, nil, offset)
        case .restoreSequence(let reference, let id): write(10, reference, id)
        case .giveUp(let offsets):
            writer.write(11 as UInt8)
            writer.write(offsets)
        case .copy(let step):
            write(12, nil, nil)
            step.encode(into: &writer)
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1: self = .create(initialOffset: try reader.readOffset())
        case 2: self = .keepHistory(try reader.readVarint() != 0)
        case 3: self = .trim(before: try reader.readVarint())
        case 4: self = .storeOffset(name: try reader.readName(), offset: try reader.readVarint())
        case 5: self = .deleteOffset(name: try reader.readName())
        case 6:
            self = .join(
                group: try reader.readName(), consumer: try reader.readVarint(),
                partition: try reader.readOptionalVarint().map { UInt32(clamping: $0) })
        case 7: self = .leave(group: try reader.readName(), consumer: try reader.readVarint())
        case 8: self = .release(group: try reader.readName(), consumer: try reader.readVarint())
        case 9: self = .restore(offset: try reader.readOffset())
        case 10: self = .restoreSequence(reference: try reader.readName(), id: try reader.readVarint())
        case 11: self = .giveUp(try reader.readOffsets())
        case 12: self = .copy(try StreamCopyCommand(decoding: &reader))
        default: throw .invalid("stream command")
        }
    }
}
