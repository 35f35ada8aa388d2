/// The latest faults and repairs, and the longest gap in a load's confirms after each fault. Times are those of
/// ``ConfirmGaps``.
package struct FaultLog: Sendable {
    package struct Entry: Sendable {
        package let id: Int
        package let time: UInt64
        /// The same moment in microseconds since 1970.
        package let date: UInt64
        package let text: String
        package let isRepair: Bool
        /// The longest gap after the fault; nil for a repair, or if the load has not measured it.
        package fileprivate(set) var outage: UInt64?
        package fileprivate(set) var isOngoing = false
    }

    package static let limit = 50
    /// A gap that begins later than this after a fault has another cause.
    private static let maximumLag: UInt64 = 3_000_000
    /// A gap begins when a message is sent, which may be this long before the fault that delays the message.
    private static let maximumLead: UInt64 = 50_000
    /// An ongoing gap below this length is not reported, because some message is nearly always in flight.
    private static let minimumGap: UInt64 = 100_000

    /// Oldest first.
    package private(set) var entries: [Entry] = []

    package init() {}

    package mutating func add(_ text: String, isRepair: Bool, at time: UInt64, date: UInt64) {
        entries.append(Entry(id: (entries.last?.id ?? 0) + 1, time: time, date: date, text: text, isRepair: isRepair))
        if entries.count > FaultLog.limit { entries.removeFirst() }
    }

    /// Whether new gaps can still change an entry.
    package func isMeasuring(at now: UInt64) -> Bool {
        entries.contains { $0.isOngoing || now < $0.time + 2 * FaultLog.maximumLag }
    }

    /// - Parameter gaps: nil while the load is off.
    package mutating func measure(_ gaps: ConfirmGaps?) {
        for (index, fault) in entries.enumerated() where !fault.isRepair {
            entries[index].isOngoing = false
            // Measuring sooner after the fault could miss a gap that has only just begun.
            guard let gaps, gaps.measuredAt >= fault.time + 3 * FaultLog.minimumGap else { continue }
            let next = entries[index...].first { !$0.isRepair && $0.time > fault.time }?.time ?? .max
            func overlap(of gap: Range<UInt64>) -> UInt64? {
                guard gap.upperBound > fault.time, gap.lowerBound < fault.time + FaultLog.maximumLag,
                    gap.upperBound <= next || gap.lowerBound + FaultLog.maximumLead < next
                else { return nil }
                return gap.upperBound - max(gap.lowerBound, fault.time)
            }
            let current = gaps.current.flatMap(overlap)
            entries[index].isOngoing = current ?? 0 >= FaultLog.minimumGap
            entries[index].outage = (gaps.ended.map(overlap) + [current, fault.outage]).compactMap(\.self).max()
        }
    }
}
