import Primitives

/// The connections of one event loop, by the half-second interval in which they next need a tick.
///
/// An idle connection without heartbeats is not in the schedule, so a tick's work does not grow with their number.
struct ConnectionSchedule {
    static let never = UInt64.max
    private static let slotLength: UInt64 = 500_000_000

    private var connections: [UInt64: Set<UInt64>] = [:]
    /// The earliest half-second slot that `takeDue` has not processed.
    private(set) var nextSlot: UInt64

    init(now: Instant) { nextSlot = now.nanoseconds / ConnectionSchedule.slotLength + 1 }

    /// Schedules a tick in the slot that contains `deadline`, or in `nextSlot` if that slot has passed.
    mutating func schedule(_ connection: GatewayConnection, at deadline: Instant?) {
        let slot = deadline.map { max(nextSlot, $0.nanoseconds / ConnectionSchedule.slotLength) }
        let previousSlot = connection.deadlines.tickSlot
        guard slot ?? ConnectionSchedule.never != previousSlot else { return }
        connections[previousSlot]?.remove(connection.id)
        if connections[previousSlot]?.isEmpty == true { connections[previousSlot] = nil }
        connection.deadlines.tickSlot = slot ?? ConnectionSchedule.never
        if let slot { connections[slot, default: []].insert(connection.id) }
    }

    /// Removes the connections that are due and returns their IDs in ascending order. Each must be scheduled again.
    mutating func takeDue(now: Instant) -> [UInt64] {
        var dueConnections: [UInt64] = []
        let end = now.nanoseconds / ConnectionSchedule.slotLength + 1
        while nextSlot < end && !connections.isEmpty {
            dueConnections += connections.removeValue(forKey: nextSlot) ?? []
            nextSlot += 1
        }
        nextSlot = max(nextSlot, end)
        return dueConnections.sorted()
    }
}
