import Primitives

/// The hash of a job's key. It has 128 bits, because a collision would discard a message.
public struct JobKey: Hashable, Comparable, Sendable {
    public var high: UInt64
    public var low: UInt64

    public static let absent = JobKey(high: 0, low: 0)

    public init(high: UInt64, low: UInt64) { (self.high, self.low) = (high, low) }

    public static func < (a: JobKey, b: JobKey) -> Bool { a.high != b.high ? a.high < b.high : a.low < b.low }

    func encode(into writer: inout ByteWriter) {
        writer.write(high)
        writer.write(low)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(high: try reader.read(), low: try reader.read())
    }
}

/// A published message's job key, and the action to take if the queue already has that key. Each message carries its
/// action, so that a policy change cannot turn a cancellation into a job.
public struct JobHeader: Hashable, Sendable {
    /// The raw value is part of the log format.
    public enum Action: UInt8, Hashable, Sendable {
        /// Discards the new message if a waiting message has the key, or the key is still remembered.
        case drop = 0
        /// Supersedes the waiting message.
        case replace = 1
        /// Removes the waiting message, and stores nothing.
        case cancel = 2
        /// Always stores the message and assigns it the key. Used when restoring a backup.
        case adopt = 3
        /// The key is a receipt that deduplicates a move without a number.
        case receipt = 4
        /// A moved message, deduplicated by its `PublishingID`. It is assigned its key, unless that is in use or
        /// `absent`.
        case move = 5
        /// Like `drop`, but a stored message is not assigned the key.
        case dropWithoutTaking = 6
    }

    /// The default for `cacheSize`.
    public static let defaultCacheSize: UInt32 = 1_000_000
    /// The maximum `cacheSize`. More keys would not fit into a snapshot together with their messages.
    public static let cacheLimit: UInt32 = 4_000_000

    public let key: JobKey
    public let action: Action
    /// For how many milliseconds the key is remembered after the message was stored.
    public let cacheTTL: UInt64
    /// The maximum number of keys that the queue keeps.
    public let cacheSize: UInt32

    public init(key: JobKey, action: Action, cacheTTL: UInt64 = 0, cacheSize: UInt32 = defaultCacheSize) {
        self.key = key
        self.action = action
        self.cacheTTL = min(cacheTTL, QueueRules.maxDuration)
        self.cacheSize = min(max(cacheSize, 1), JobHeader.cacheLimit)
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(action.rawValue)
        key.encode(into: &writer)
        writer.writeVarint(cacheTTL)
        writer.writeVarint(UInt64(cacheSize))
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard let action = Action(rawValue: try reader.read()) else { throw .invalid("job's action") }
        self.init(
            key: try JobKey(decoding: &reader), action: action, cacheTTL: try reader.readVarint(),
            cacheSize: try reader.readVarint32("cache size"))
    }
}
