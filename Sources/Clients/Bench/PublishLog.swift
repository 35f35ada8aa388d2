/// One publisher's sends and confirms. Messages are numbered from 0 in the order of their first sends.
package struct PublishLog: Sendable {
    /// The number of distinct messages sent.
    package private(set) var count: UInt64 = 0
    /// Sends beyond the first of each message.
    package private(set) var resends: UInt64 = 0
    package private(set) var confirmed = BitSet()
    /// All lower sequence numbers are confirmed.
    package private(set) var oldestUnconfirmed: UInt64 = 0
    private var endOfConfirmed: UInt64 = 0
    /// The number of resends, by sequence number; usually empty.
    private var resendsByMessage: [UInt64: UInt64] = [:]
    /// Messages that were resent after later ones, and so are exempt from the order check.
    private var resentOutOfOrder: Set<UInt64> = []

    package init() {}

    package mutating func publish() -> UInt64 {
        defer { count += 1 }
        return count
    }

    /// Records a resend. Pass `behind` if later messages may be in the queue already.
    package mutating func resend(_ sequence: UInt64, behind: Bool) {
        precondition(sequence < count)
        resends += 1
        resendsByMessage[sequence, default: 0] += 1
        if behind || sequence < endOfConfirmed { resentOutOfOrder.insert(sequence) }
    }

    /// Returns false if the message was already confirmed.
    package mutating func confirm(_ sequence: UInt64) -> Bool {
        precondition(sequence < count)
        guard confirmed.insert(sequence) else { return false }
        endOfConfirmed = max(endOfConfirmed, sequence + 1)
        while oldestUnconfirmed < count && confirmed.contains(oldestUnconfirmed) { oldestUnconfirmed += 1 }
        return true
    }

    package var unconfirmedCount: UInt64 { count - confirmed.count }

    package func sends(of sequence: UInt64) -> UInt64 {
        sequence < count ? 1 + (resendsByMessage[sequence] ?? 0) : 0
    }

    package func wasResentOutOfOrder(_ sequence: UInt64) -> Bool { resentOutOfOrder.contains(sequence) }
}
