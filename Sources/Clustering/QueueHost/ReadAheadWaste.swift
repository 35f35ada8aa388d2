import Replication

/// Decides whether a leader reads whole log entries or individual message bodies from disk. It counts the bytes that
/// were read in whole entries but not delivered, and switches to individual bodies while that waste is too high.
/// Delivery in log order uses everything that is read, so it never causes the switch.
struct ReadAheadWaste {
    /// The overhead per delivered message that does not count as waste, for headers and entries without messages.
    private static let overheadPerMessage = 256
    /// Delivering this many bytes as individual bodies cancels one byte of waste, so whole entries are retried later.
    private static let retryFactor = 16

    private var bytes = 0

    func prefersWholeEntries(_ configuration: ShardConfiguration) -> Bool {
        bytes <= min(configuration.readAhead, configuration.readBackLimit / 4)
    }

    mutating func readEntries(bytes size: Int) { bytes += size }

    mutating func recordEntryDelivery(messages: Int, bytes size: Int) {
        bytes = max(0, bytes - size - size / 4 - messages * Self.overheadPerMessage)
    }

    mutating func recordSingleBodyDelivery(bytes size: Int) { bytes = max(0, bytes - 1 - size / Self.retryFactor) }
}
