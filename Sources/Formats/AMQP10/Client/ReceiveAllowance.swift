/// The credit that a receiver has granted its peer: transfer frames of a session, or messages of a link.
///
/// It is the counterpart of ``SendAllowance``. Counts wrap around.
struct ReceiveAllowance {
    /// The number that have arrived.
    private(set) var count: UInt32 = 0
    /// The remaining credit of the latest grant.
    private(set) var remaining: UInt32 = 0
    /// The remaining credit of the largest grant. A sender may have used it before a lower grant reached it.
    private var toleratedCredit: UInt32 = 0

    mutating func start(at count: UInt32) { self.count = count }

    mutating func grant(_ allowance: UInt32) {
        remaining = allowance
        toleratedCredit = max(allowance, toleratedCredit)
    }

    /// Consumes credit for arrivals or a drain. Returns false if the sender has exceeded its credit.
    mutating func consume(_ used: UInt32 = 1) -> Bool {
        guard used <= toleratedCredit else { return false }
        count &+= used
        remaining = remaining - min(remaining, used)
        toleratedCredit -= used
        return true
    }
}
