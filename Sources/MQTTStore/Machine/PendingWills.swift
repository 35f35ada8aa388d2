import Primitives

/// The client identifiers of the wills that have been published and not yet forwarded.
///
/// Only reads use it, so it is not part of a snapshot. A will from a snapshot may belong to any client.
struct PendingWills: Sendable {
    /// By delivery number in the session `StoredSession.wills`.
    private var owners: [UInt64: Bytes] = [:]
    private var counts: [Bytes: Int] = [:]

    mutating func add(_ delivery: UInt64, of clientID: Bytes) {
        owners[delivery] = clientID
        counts[clientID, default: 0] += 1
    }

    mutating func remove(_ delivery: UInt64) {
        guard let clientID = owners.removeValue(forKey: delivery), let count = counts[clientID] else { return }
        counts[clientID] = count > 1 ? count - 1 : nil
    }

    /// - Parameter total: the number of all pending wills, including those from a snapshot.
    func mayContain(_ clientID: Bytes, total: Int) -> Bool { counts[clientID] != nil || total > owners.count }
}
