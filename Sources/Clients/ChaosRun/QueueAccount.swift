import Bench
import ClientObserver
import ManagementFormat

/// The message counts of one queue at the end of a run.
struct QueueAccount: Sendable {
    let vhost: String
    let name: String
    /// Nil if the relay cannot tell which publishes were meant for this queue.
    let published: Int?
    let stored: Int?
    let delivered: Int
    let acknowledged: Int
    /// The messages left in the queue; nil if the queue is gone, is a stream, or could not be queried.
    let left: Int?

    /// The queues that have had a message, the busiest first.
    static func all(in run: RunEvidence) -> [QueueAccount] {
        let observedQueues = Dictionary(run.messages.queues.map { ([$0.vhost, $0.name], $0) }) { first, _ in first }
        let final = Dictionary((run.queues ?? []).map { ([$0.vhost, $0.name], $0) }) { first, _ in first }
        return Set(observedQueues.keys).union(final.keys).compactMap { key in
            let (counts, left) = (observedQueues[key], final[key]?.left)
            guard counts?.delivered ?? 0 > 0 || left ?? 0 > 0 || final[key] != nil && counts?.published ?? 0 > 0 else {
                return nil
            }
            let acknowledged = counts?.acknowledged ?? 0
            let published = counts.flatMap { $0.published > 0 ? $0.published : nil }
            // Confirms can miss a stored copy of a resent message, and acks can count twice, so cap the estimate.
            let maxStored = published.map { $0 - (counts?.failed ?? 0) } ?? .max
            let stored = [counts?.stored, left.map { $0 + acknowledged }].compactMap(\.self).max()
            return QueueAccount(
                vhost: key[0], name: key[1], published: published, stored: stored.map { min($0, maxStored) },
                delivered: counts?.delivered ?? 0,
                acknowledged: acknowledged, left: left)
        }
        .sorted { ($1.delivered + ($1.left ?? 0), $0.title) < ($0.delivered + ($0.left ?? 0), $1.title) }
    }

    static let columns = ["queue", "published", "stored", "delivered", "acknowledged", "left"]

    private var title: String { vhost == "/" ? name : "\(name) in \(vhost)" }
    private var counts: [Int?] { [published, stored, delivered, acknowledged, left] }

    var cells: [String] { [title] + counts.map { $0?.withCommas ?? "?" } }

    var json: JSON {
        let members = zip(Self.columns.dropFirst(), counts).map { ($0, $1.map { JSON.count($0) } ?? .null) }
        return .object(
            Dictionary(uniqueKeysWithValues: members + [("name", .string(name)), ("vhost", .string(vhost))]))
    }
}
