import Messages
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// A queue's settings for message groups, delivery limits and deduplication, as far as the gateway needs them.
package final class WorkQueueTraits {
    fileprivate let keySource: GroupKeySource?
    fileprivate let hasWideGroups: Bool
    /// Whether an unacknowledged message can keep the queue from delivering to other consumers.
    let mayBlockConsumers: Bool
    package let jobRule: JobRule?

    /// Nil if the queue has none of these traits.
    init?(of queue: QueueRecord, in topology: Topology) {
        let arguments = topology.effectiveArguments(of: queue)
        var source: GroupKeySource?
        if case .string(let text)? = arguments[WorkQueueKey.groupBy.rawValue] { source = GroupKeySource(text) }
        keySource = source
        hasWideGroups = !queue.hasNarrowGroups
        mayBlockConsumers = source != nil || arguments[WorkQueueKey.maxUnacknowledged.rawValue] != nil
        jobRule = JobRule(of: queue, in: topology)
        if !mayBlockConsumers, jobRule == nil { return nil }
    }
}

extension QueueHandle {
    /// Cached; read from the metadata on first use after a change.
    package var workQueue: WorkQueueTraits? {
        if mayBeWorkQueue && cachedWorkQueueTraits == nil, let record = gateway.node.topology.queue(group: group) {
            cachedWorkQueueTraits = WorkQueueTraits(of: record, in: gateway.node.topology)
            mayBeWorkQueue = cachedWorkQueueTraits != nil
        }
        return cachedWorkQueueTraits
    }

    func forgetTraits() {
        cachedWorkQueueTraits = nil
        mayBeWorkQueue = true
    }

    /// Enqueues an envelope, whose parts are copied once.
    ///
    /// - Parameter checksKey: false for a message that was confirmed before, and that deduplication must not discard.
    /// - Returns: the sequence number; 0 when the session is gone.
    @inline(__always)
    func publish(
        _ session: SessionID, _ options: PublishOptions, _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer,
        checksKey: Bool, floor: DeadLetterFloor? = nil
    ) -> UInt64 {
        var options = options
        options.headLength = UInt32(clamping: head.count)
        if mayBeWorkQueue { options.group = head.withUnsafeBytes { messageGroup(of: $0, body: body) } }
        if mayBeWorkQueue && checksKey || floor != nil,
            let sequence = publishSingly(session, options, head, body, checksKey: checksKey, floor: floor)
        {
            return sequence
        }
        return head.withUnsafeBytes { head in
            client.publish(session, options, length: head.count + body.count) { $0.fill(head, body) }
        }
    }

    /// Publishes a message that has a `DeadLetterFloor` or a deduplication key. Returns nil for any other message.
    @inline(never)
    private func publishSingly(
        _ session: SessionID, _ options: PublishOptions, _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer,
        checksKey: Bool, floor: DeadLetterFloor?
    ) -> UInt64? {
        head.withUnsafeBytes { head -> UInt64? in
            let job = checksKey ? workQueue?.jobRule?.header(publishing: head, body: body) : nil
            guard job != nil || floor != nil else { return nil }
            return client.publish(session, options, job: job, floor: floor, length: head.count + body.count) {
                $0.fill(head, body)
            }
        }
    }

    /// The `PublishOptions.group` of a message for this queue. `body` is nil if the envelope includes it.
    @inline(never)
    package func messageGroup(of envelope: UnsafeRawBufferPointer, body: UnsafeRawBufferPointer? = nil) -> UInt32 {
        guard let traits = workQueue, let source = traits.keySource else { return 0 }
        guard let view = try? MessageView(envelope),
            let hash = source.hash(of: view, body: body ?? view.body, seed: group.rawValue)
        else { return MessageGroup.keyless }
        return MessageGroup.id(ofHash: hash, isWide: traits.hasWideGroups)
    }
}

extension UnsafeMutableRawBufferPointer {
    @inline(__always)
    fileprivate func fill(_ head: UnsafeRawBufferPointer, _ body: UnsafeRawBufferPointer) {
        copyMemory(from: head)
        guard body.count > 0 else { return }
        UnsafeMutableRawBufferPointer(rebasing: self[head.count...]).copyMemory(from: body)
    }
}

extension TopologyChange {
    var mayChangeEffectiveArguments: Bool {
        switch self {
        case .policySet, .policyCleared, .featureLevelRaised, .queueDefaultsChanged, .replaced: true
        default: false
        }
    }
}
