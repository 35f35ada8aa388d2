package import Messages
package import Primitives
package import QuorumQueue
import Replication

/// The result of looking for a message's group key.
package enum GroupKeyLookup: Sendable {
    /// The first `maxLength` bytes of the key.
    case found(Bytes)
    /// The message has no such key, has left the queue or cannot be read.
    case missing
    /// A disk read begins with the next flush, or is in progress. Ask again later.
    case reading

    package static let maxLength = 256
}

/// Recovers the keys of a few groups from their messages, because the machine keeps only hashes. It reads one entry at
/// a time, however many monitors ask.
final class GroupKeyReader {
    private static let capacity = 32

    private struct Question: Hashable {
        var message: MessageID
        var source: GroupKeySource
        var queue: GroupID
    }

    private var answers: [Question: GroupKeyLookup] = [:]
    private var awaited: (read: UInt64, question: Question)?

    fileprivate func key(of message: MessageID, by source: GroupKeySource, in replica: ReplicaHandle) -> GroupKeyLookup
    {
        let question = Question(message: message, source: source, queue: replica.group)
        if let answer = answers[question] { return answer }
        if let entry = replica.entry(at: message.index) { return answer(question, from: entry) }
        guard let location = replica.location(of: message.index) else { return .missing }
        if awaited == nil { awaited = (replica.read([location]), question) }
        return .reading
    }

    /// Returns whether the read was this reader's. `entry` is nil if it failed.
    func finishRead(_ id: UInt64, _ entry: Entry?) -> Bool {
        guard let (read, question) = awaited, read == id else { return false }
        awaited = nil
        if answers.count >= GroupKeyReader.capacity { answers.removeAll() }
        let result = entry.map { answer(question, from: $0) }
        answers[question] = result ?? .missing
        return true
    }

    private func answer(_ question: Question, from entry: Entry) -> GroupKeyLookup {
        guard entry.index == question.message.index, let location = MessageTable(entry)[Int(question.message.ordinal)]
        else { return .missing }
        let envelope = entry.bodies[location.offset..<location.offset + location.length]
        let key = envelope.withUnsafeBytes { bytes -> Bytes? in
            // After a change of `group-by`, the key at the new place is not that of the message's group.
            guard let view = try? MessageView(bytes),
                let hash = question.source.hash(of: view, body: view.body, seed: question.queue.rawValue),
                MessageGroup.id(ofHash: hash, isWide: location.options.group > MessageGroup.keyless)
                    == location.options.group
            else { return nil }
            return question.source.key(of: bytes)
        }
        guard let key else { return .missing }
        return .found(key.withUnsafeBytes { Bytes(Array($0.prefix(GroupKeyLookup.maxLength))) })
    }
}

extension QueueService {
    /// The pause, the limits and the group counts of a queue; nil without a replica.
    package func deliveryStatus(of group: GroupID) -> DeliveryStatus? {
        queues[group]?.readMachine { $0.deliveryStatus }
    }

    /// The deduplication keys that a queue holds or remembers; 0 without a replica.
    package func jobKeyCount(of group: GroupID) -> Int {
        queues[group]?.readMachine { $0.jobKeyCount } ?? 0
    }

    /// The longest and the held message groups of a queue; nil without a replica. It visits all its message groups.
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
