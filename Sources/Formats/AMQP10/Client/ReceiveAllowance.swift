/// What a receiver has allowed its peer to send: transfer frames of a session, or messages of a link.
///
/// It is the counterpart of ``SendAllowance``. Counts wrap around.
struct ReceiveAllowance {
    /// How many have arrived.
    private(set) var count: UInt32 = 0
    /// What is left of the latest grant.
    private(set) var remaining: UInt32 = 0
    /// What is left of the most generous grant. A sender may have used it before a lower one reached it.
    private var tolerated: UInt32 = 0

    mutating func start(at count: UInt32) { self.count = count }

    mutating func grant(_ allowance: UInt32) {
        remaining = allowance
        tolerated = max(allowance, tolerated)
    }

    /// Counts what has arrived or has been drained, and returns whether the sender was allowed to use that much.
    mutating func consume(_ used: UInt32 = 1) -> Bool {
        guard used <= tolerated else { return false }
        count &+= used
        remaining = remaining - min(remaining, used)
        tolerated -= used
        return true
    }
}
