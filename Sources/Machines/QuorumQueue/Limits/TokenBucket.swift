import Primitives

/// A token bucket for a delivery rate. It is computed with integers from the entries' timestamps, so all replicas agree
/// on it. Parameters and results are wall times in milliseconds.
struct TokenBucket: Hashable, Sendable {
    /// A rate, with its times in nanoseconds.
    struct RateLimit: Sendable {
        /// The bucket holds at least this much time's tokens. Otherwise the tick interval would cap high rates.
        private static let minimumWindow: UInt64 = 25_000_000
        private static let longestTolerance: UInt64 = 100_000_000

        /// The time in which one token accrues.
        let spacing: UInt64
        /// The time in which an empty bucket fills.
        let window: UInt64

        /// How late a delivery may be without losing tokens. Timers always fire late, which would lower the rate.
        var tolerance: UInt64 { min(spacing / 2, RateLimit.longestTolerance) }

        init?(rate: UInt32, interval: UInt32, burst: UInt32) {
            guard rate > 0 else { return nil }
            spacing = (UInt64(max(interval, 1)) * 1_000_000 + UInt64(rate) - 1) / UInt64(rate)
            let tokens = max(UInt64(burst), (RateLimit.minimumWindow + spacing - 1) / spacing)
            window = min(tokens, TokenBucket.timeOffset / 2 / spacing) * spacing
        }
    }

    /// The offset added to all times, in nanoseconds, so that a new bucket with `emptyAt` 0 is full.
    private static let timeOffset: UInt64 = 1 << 62

    /// The time at which the bucket was empty; tokens have accrued since.
    private var emptyAt: UInt64 = 0

    init() {}

    private static func nanoseconds(_ time: UInt64) -> UInt64 { timeOffset + min(time, 1 << 43) * 1_000_000 }
    private static func milliseconds(_ time: UInt64) -> UInt64 {
        (max(time, timeOffset) - timeOffset + 999_999) / 1_000_000
    }

    func tokens(at time: UInt64, _ rateLimit: RateLimit) -> Int {
        Int(min(max(TokenBucket.nanoseconds(time), emptyAt) - emptyAt, rateLimit.window) / rateLimit.spacing)
    }

    /// Takes `count` tokens, which must be available at `time`.
    mutating func spend(_ count: Int, at time: UInt64, _ rateLimit: RateLimit) {
        let earliest = TokenBucket.nanoseconds(time) - rateLimit.window
        if emptyAt + rateLimit.tolerance < earliest { emptyAt = earliest }
        emptyAt += UInt64(count) * rateLimit.spacing
    }

    /// The first time at which a delivery is allowed.
    func nextDue(_ rateLimit: RateLimit) -> UInt64 { TokenBucket.milliseconds(emptyAt + rateLimit.spacing) }

    /// The first time at which the bucket behaves like a new one.
    func fullAt(_ rateLimit: RateLimit) -> UInt64 {
        TokenBucket.milliseconds(emptyAt + rateLimit.window + rateLimit.tolerance + 1)
    }

    func encode(into writer: inout ByteWriter) { writer.writeVarint(emptyAt) }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        emptyAt = try reader.readVarint()
        guard emptyAt <= TokenBucket.nanoseconds(.max) else { throw .invalid("delivery allowance") }
    }
}
