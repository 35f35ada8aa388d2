import Messages
package import Primitives
package import QuorumQueue
package import Topology

/// Derives the `JobHeader` (deduplication key and action) of a message from its queue's deduplication settings.
package struct JobRule {
    private let settings: Deduplication
    private let source: GroupKeySource
    private let seed: UInt64
    /// The action for `x-cancel`. If the queue does not cancel jobs, the message must not block the next job's key.
    private let cancelAction: JobHeader.Action

    init?(of queue: QueueRecord, in topology: Topology) {
        let settings = topology.deduplication(of: queue)
        guard settings.isActive, let source = GroupKeySource("header:" + settings.header) else { return nil }
        self.settings = settings
        self.source = source
        seed = queue.id
        cancelAction = settings.replaces ? .cancel : .dropWithoutTaking
    }

    /// The header for a client's message; nil if it has no key.
    package func header(publishing head: UnsafeRawBufferPointer, body: UnsafeRawBufferPointer) -> JobHeader? {
        guard let view = try? MessageView(head),
            let marks = DeduplicationHeaders(view, body: body, key: source, seed: seed)
        else {
            return nil
        }
        return header(marks, marks.cancels ? cancelAction : settings.replaces ? .replace : .drop)
    }

    /// The header for a message that is moved, imported or restored. Dead letters and cancellations get no key.
    package func header(copying envelope: UnsafeRawBufferPointer, _ action: JobHeader.Action) -> JobHeader? {
        guard let view = try? MessageView(envelope), view.deaths == 0,
            let marks = DeduplicationHeaders(view, body: view.body, key: source, seed: seed), !marks.cancels
        else { return nil }
        return header(marks, action)
    }

    private func header(_ marks: DeduplicationHeaders, _ action: JobHeader.Action) -> JobHeader {
        JobHeader(
            key: JobKey(high: marks.hash.high, low: marks.hash.low), action: action,
            cacheTTL: settings.replaces ? 0 : marks.cacheTTL ?? settings.cacheTTL,
            cacheSize: settings.cacheSize ?? JobHeader.defaultCacheSize)
    }
}

extension JobKey {
    /// Queues store the result, so the hash function must never change.
    package init(hashing bytes: UnsafeRawBufferPointer, seed: UInt64) {
        let hash = BLAKE2b.hash(bytes, salt: seed)
        self.init(high: hash.high, low: hash.low)
    }

    /// The key of the messages whose header has this text; nil if the queue does not deduplicate.
    package init?(text: String, of queue: QueueRecord, in topology: Topology) {
        guard topology.deduplication(of: queue).isActive else { return nil }
        self = Bytes(text).withUnsafeBytes { JobKey(hashing: $0, seed: queue.id) }
    }
}

extension Topology {
    package func replacesJobs(in group: GroupID) -> Bool {
        queue(group: group).map { deduplication(of: $0).replaces } ?? false
    }
}
