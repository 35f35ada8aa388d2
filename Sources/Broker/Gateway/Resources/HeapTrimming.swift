/// Decides once a second whether the allocator should return freed memory to the operating system.
///
/// Trimming locks the heap while it runs. It is therefore done only near the memory limit, or when the process is
/// almost idle and has grown since the last trim, as after a burst of clients.
package struct HeapTrimming: Sendable {
    private static let minGrowthBytes: UInt64 = 1 << 20

    private let limit: UInt64
    /// The lowest resident size in bytes since the last trim.
    private var minResident = UInt64.max

    /// - Parameter limit: the resident size in bytes that raises the memory alarm.
    package init(limit: UInt64) { self.limit = limit }

    /// - Parameters:
    ///   - resident: bytes.
    ///   - load: the process's share of one processor during the last second.
    package mutating func isDue(resident: UInt64, load: Double) -> Bool {
        if resident >= limit - limit / 20 { return true }
        minResident = min(minResident, resident)
        return load < 0.1 && resident >= minResident + HeapTrimming.minGrowthBytes
    }

    package mutating func trimmed(resident: UInt64) { minResident = resident }
}
