/// Limits a publishing link's unconfirmed messages, based on the size of its recent messages.
struct CreditWindow {
    /// Enough to keep a queue busy while earlier messages wait for the disks of its replicas.
    private static let maxMessages = 4_096
    private static let targetBytes = 8 << 20
    private static let minMessages = 4

    private var averageSize = 0
    /// Whether an unconfirmed message has gone to a queue that is too far behind.
    var isCongested = false

    var size: Int {
        guard averageSize > CreditWindow.targetBytes / CreditWindow.maxMessages else { return CreditWindow.maxMessages }
        return max(CreditWindow.minMessages, CreditWindow.targetBytes / averageSize)
    }

    @inline(__always)
    mutating func note(messageSize: Int) { averageSize &+= (messageSize &- averageSize) / 4 }
}
