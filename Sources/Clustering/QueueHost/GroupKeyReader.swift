package import Messages
package import Primitives
package import QuorumQueue
import Replication

package enum GroupKeyLookup: Sendable {
    /// The first `maxLength` bytes of the key.
    case found(Bytes)
    /// The message has no such key, has left the queue or cannot be read.
    case missing
    /// A disk read begins with the next flush, or is in progress. Ask again later.
    case reading

    package static let maxLength = 256
}

/// Reads the keys of a few message groups from their messages, because the state machine keeps only hashes. At most one
/// disk read is in progress, however many management requests ask.
final class GroupKeyReader {
    private static let capacity = 32

    private struct Request: Hashable {
        var message: MessageID
        var source: GroupKeySource
        var queue: GroupID
    }

    private var answers: [Request: GroupKeyLookup] = [:]
    private var pendingRead: (read: UInt64, request: Request)?

    fileprivate func key(of message: MessageID, by source: GroupKeySource, in replica: ReplicaHandle) -> GroupKeyLookup
    {
        let request = Request(message: message, source: source, queue: replica.group)
        if let answer = answers[request] { return answer }
        if let entry = replica.entry(at: message.index) { return answer(request, from: entry) }
        guard let location = replica.location(of: message.index) else { return .missing }
        if pendingRead == nil { pendingRead = (replica.read([location]), request) }
        return .reading
    }

    /// Completes a disk read, and returns false if it is not this reader's. `entry` is nil if the read failed.
    func finishRead(_ id: UInt64, _ entry: Entry?) -> Bool {
        guard let (read, request) = pendingRead, read == id else { return false }
        pendingRead = nil
        if answers.count >= GroupKeyReader.capacity { answers.removeAll() }
        let result = entry.map { answer(request, from: $0) }
        answers[request] = result ?? .missing
        return true
    }

    private func answer(_ request: Request, from entry: Entry) -> GroupKeyLookup {
        guard entry.index == request.message.index, let location = MessageTable(entry)[Int(request.message.ordinal)]
        else { return .missing }
        let envelope = entry.bodies[location.offset..<location.offset + location.length]
        let key = envelope.withUnsafeBytes { bytes -> Bytes? in
            // Check the hash: if `group-by` has changed, the key that it selects now is not that of the message's
            // group.
            guard let view = try? MessageView(bytes),
                let hash = request.source.hash(of: view, body: view.body, seed: request.queue.rawValue),
                MessageGroup.id(ofHash: hash, isWide: location.options.group > MessageGroup.keyless)
                    == location.options.group
            else { return nil }
            return request.source.key(of: bytes)
        }
        guard let key else { return .missing }
        return .found(key.withUnsafeBytes { Bytes(Array($0.prefix(GroupKeyLookup.maxLength))) })
    }
}

extension QueueMonitor {
    /// The pause, the limits and the group counts of a queue; nil without a replica.
    package func deliveryStatus(of group: GroupID) -> DeliveryStatus? {
        guard let queue = queues[group] else { return nil }
        var status = queue.readMachine { $0.deliveryStatus }
        status.pausedUntil = status.pausedUntil?.subtracting(lead: queue.clockLead)
        return status
    }

    /// The number of deduplication keys that a queue holds or remembers; 0 without a replica.
    package func jobKeyCount(of group: GroupID) -> Int {
        queues[group]?.readMachine { $0.jobKeyCount } ?? 0
    }

    /// The longest, parked and blocked message groups of a queue; nil without a replica. Visits all message groups.
    package func notableGroups(of group: GroupID, limit: Int) -> NotableGroups? {
        queues[group]?.readMachine { $0.notableGroups(limit: limit) }
    }

    package func groupKey(of message: MessageID, in group: GroupID, by source: GroupKeySource) -> GroupKeyLookup {
        guard let queue = queues[group] else { return .missing }
        let reader = queue.keyReader ?? GroupKeyReader()
        queue.keyReader = reader
        return reader.key(of: message, by: source, in: queue.replica)
    }
}
