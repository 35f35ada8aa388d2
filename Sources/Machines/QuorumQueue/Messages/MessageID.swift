public import Primitives

/// A message's position in its queue's log, which also orders the messages of one priority.
public struct MessageID: Hashable, Comparable, Sendable {
    /// The index of the log entry that enqueued the message.
    public var index: LogIndex
    /// The message's number within its log entry, from 0 to 4,095.
    public var ordinal: UInt16

    @inlinable public init(index: LogIndex, ordinal: UInt16) {
        self.index = index
        self.ordinal = ordinal
    }

    /// Every number converts to a valid ID, although the queue may have no such message.
    public init(rawValue: UInt64) { self = Position(rawValue: rawValue).messageID }

    /// The ID as the single number that operators see. Numbers and IDs sort in the same order.
    public var rawValue: UInt64 { Position(self).rawValue }

    @inlinable public static func < (a: MessageID, b: MessageID) -> Bool {
        (a.index.rawValue, a.ordinal) < (b.index.rawValue, b.ordinal)
    }
}

/// A `MessageID` packed into one word: the log index in the upper 52 bits, and the message's number within the entry in
/// the lower 12. Integer order is therefore log order, and the messages of one entry are consecutive.
package struct Position: Hashable, Comparable, Sendable {
    package var rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }
    /// `index` must be below 2⁵² and `ordinal` below 4,096.
    package init(index: LogIndex, ordinal: Int) { rawValue = index.rawValue << 12 | UInt64(ordinal) }
    init(_ id: MessageID) { self.init(index: id.index, ordinal: Int(id.ordinal)) }

    package static func < (a: Position, b: Position) -> Bool { a.rawValue < b.rawValue }
    package var index: LogIndex { LogIndex(rawValue >> 12) }
    package var ordinal: UInt16 { UInt16(truncatingIfNeeded: rawValue & 0xfff) }
    package var messageID: MessageID { MessageID(index: index, ordinal: ordinal) }
    /// The position `count` messages later. It must lie within the entry, or one past its end.
    package func advanced(by count: Int) -> Position { Position(rawValue: rawValue &+ UInt64(count)) }
    /// The position of the message at the same offset within its log entry, `count` entries later.
    package func advanced(entries count: UInt32) -> Position { Position(rawValue: rawValue &+ UInt64(count) << 12) }

    /// The exclusive upper bound of the log indices that a position can represent.
    package static let indexLimit: UInt64 = 1 << 52
}

extension MessageID: CustomStringConvertible {
    public var description: String { "\(index)#\(ordinal)" }
}
