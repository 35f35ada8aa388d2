import Primitives

/// A queue's limits over all its consumers, and the rules of its message groups. A limit of 0 means no limit.
public struct DeliveryLimits: Hashable, Sendable {
    /// The most deliveries per `interval`.
    public var rate: UInt32 = 0
    /// The period of `rate` and `groupRate`, in milliseconds.
    public var interval: UInt32 = 1_000
    /// How many deliveries an idle queue may make at once.
    public var burst: UInt32 = 1
    public var maxUnacknowledged: UInt32 = 0
    /// A hash of the setting that selects the group key, so that the queue detects a change; 0 without groups.
    public var grouping: UInt32 = 0
    /// How many messages of one group may be in progress.
    public var groupConcurrency: UInt32 = 1
    /// The most ready messages of one group.
    public var groupMaxLength: UInt32 = 0
    /// The most deliveries of one group per `interval`.
    public var groupRate: UInt32 = 0

    public init() {}

    var queueRateLimit: TokenBucket.RateLimit? { TokenBucket.RateLimit(rate: rate, interval: interval, burst: burst) }
    var groupRateLimit: TokenBucket.RateLimit? {
        grouping == 0 ? nil : TokenBucket.RateLimit(rate: groupRate, interval: interval, burst: 1)
    }

    /// Writes all fields as varints, in the order of their declaration.
    func encode(into writer: inout ByteWriter) {
        for value in [rate, interval, burst, maxUnacknowledged, grouping, groupConcurrency, groupMaxLength, groupRate] {
            writer.writeVarint(UInt64(value))
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        rate = try reader.readVarint32("delivery rate")
        interval = try reader.readVarint32("delivery rate's interval")
        burst = try reader.readVarint32("delivery burst")
        maxUnacknowledged = try reader.readVarint32("limit of unacknowledged messages")
        grouping = try reader.readVarint32("grouping")
        groupConcurrency = try reader.readVarint32("group concurrency")
        groupMaxLength = try reader.readVarint32("group length")
        groupRate = try reader.readVarint32("group rate")
    }
}
