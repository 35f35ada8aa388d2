import ManagementFormat

/// The sum of the lengths of queues, some of which may not report theirs.
struct MessageTotal: Sendable {
    private let known: Int64
    private let isComplete: Bool

    init(_ queues: [QueueSnapshot]) {
        known = queues.compactMap(\.messages).reduce(0, &+)
        isComplete = queues.allSatisfy { $0.messages != nil }
    }

    var json: JSON { isComplete ? .integer(known) : .null }

    var text: String {
        if isComplete { return known.counting("message") }
        return known == 0 ? "? messages" : "at least \(known.counting("message"))"
    }
}
