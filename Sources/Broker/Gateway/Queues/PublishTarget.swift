package import Messages
package import Primitives
import QueueClient
package import QuorumQueue

/// The broker's own publishing sessions, one for each target queue. Idle sessions are closed.
package final class PublishTargets {
    package static let idleLimit = Interval.seconds(10)

    fileprivate var targets: [GroupID: PublishTarget] = [:]

    /// Whether a message for a node-local queue on an unreachable node counts as stored once a `SpoolWriter` has it.
    fileprivate let spoolsForUnreachableNodes: Bool

    package init(spoolsForUnreachableNodes: Bool = false) { self.spoolsForUnreachableNodes = spoolsForUnreachableNodes }

    package var isEmpty: Bool { targets.isEmpty }

    package func target(_ group: GroupID, _ gateway: GatewayContext) -> PublishTarget {
        if let existing = targets[group] { return existing }
        let handle = gateway.queues.handle(for: group)
        let target = handle.open { PublishTarget(handle, $0, among: self) }
        targets[group] = target
        return target
    }

    func hasUnconfirmed(_ group: GroupID) -> Bool { targets[group]?.unconfirmed.isEmpty == false }

    package func endIdle(now: Instant) {
        for (group, target) in targets.filter({ $0.value.isIdle(now) }).sorted(by: { $0.key < $1.key }) {
            targets[group] = nil
            target.handle.close(target.session)
        }
    }
}

/// The broker's own session at a queue that it publishes to.
package final class PublishTarget: QueueSessionDelegate {
    fileprivate struct Publish {
        var sequence: UInt64
        var outcome = PublishOutcome.stored
        var answer: (PublishOutcome) -> Void
    }

    fileprivate let handle: QueueHandle
    fileprivate let session: SessionID
    private let pool: PublishTargets
    /// The publishes that have a callback and no answer yet, in sequence order.
    fileprivate private(set) var unconfirmed = Ring<Publish>()
    private var lastUse: Instant
    /// The sequence number of the last message that the queue refused.
    private var lastRefusal: UInt64 = 0
    /// Whether the queue has ended the session but would accept a new one.
    private(set) var hasExpired = false

    fileprivate init(_ handle: QueueHandle, _ session: SessionID, among pool: PublishTargets) {
        self.handle = handle
        self.session = session
        self.pool = pool
        lastUse = handle.gateway.now
    }

    /// Whether the queue client has too many unanswered commands to accept more messages.
    package var isBlocked: Bool { handle.client.isBlocked }
    var isTemporary: Bool { handle.isTemporary }

    package var hasReachableLeader: Bool { handle.client.leader.map { handle.gateway.node.isUp($0) } ?? false }

    /// Whether the queue has refused a message whose callback has not been called yet.
    package var hasUnreportedRefusal: Bool { unconfirmed.first.map { $0.sequence <= lastRefusal } ?? false }

    /// - Parameter answer: called later with the outcome, unless this returns false.
    /// - Returns: false if the queue or the session is gone. The next message then opens a new session.
    @discardableResult
    package func publish(
        _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, _ options: PublishOptions = PublishOptions(),
        checksKey: Bool = false, floor: DeadLetterFloor? = nil, trace: String? = nil,
        _ answer: ((PublishOutcome) -> Void)? = nil
    ) -> Bool {
        lastUse = handle.gateway.now
        let sequence = handle.publish(session, options, head, body, checksKey: checksKey, floor: floor)
        handle.markDirty()
        guard sequence != 0 else {
            forget()
            return false
        }
        precondition(sequence > unconfirmed.last?.sequence ?? 0, "outcomes are found by binary search")
        if let trace { handle.trackTrace(trace) }
        if let answer { unconfirmed.append(Publish(sequence: sequence, answer: answer)) }
        if let watch = handle.ownerMonitor, watch.isOwnerUnreachable {
            if watch.hasRoom { ownerBecameUnreachable() }
            watch.updateBufferedBytes()
        }
        return true
    }

    package func closeGaps(_ settled: SettledDeadLetters) { handle.client.closeGaps(session, settled) }

    package func ownerBecameUnreachable() {
        guard pool.spoolsForUnreachableNodes, !unconfirmed.isEmpty else { return }
        handle.ownerMonitor?.whenSpooled(session) { [self] in applied(through: $0) }
    }

    private func forget() {
        if pool.targets[handle.group] === self { pool.targets[handle.group] = nil }
    }

    fileprivate func isIdle(_ now: Instant) -> Bool { unconfirmed.isEmpty && now - lastUse >= PublishTargets.idleLimit }

    package func applied(through: UInt64) {
        while let first = unconfirmed.first, first.sequence <= through {
            unconfirmed.popFirst()
            first.answer(first.outcome)
        }
    }

    package func outcome(_ outcome: Outcome, of sequence: UInt64) {
        guard case .rejected(let reason) = outcome, reason != .deadLettered else { return }
        lastRefusal = sequence
        let index = (0..<unconfirmed.count).partitioningIndex { unconfirmed[$0].sequence >= sequence }
        guard index < unconfirmed.count && unconfirmed[index].sequence == sequence else { return }
        unconfirmed[index].outcome = .refused(reason == .full ? .queueFull : .unavailable)
    }

    package func ended(_ end: SessionEnd) {
        forget()
        if case .lost(let loss) = end { hasExpired = loss != .refused(.limit) }
        let reason: PublishOutcome.Reason = if case .queueGone = end { .queueDeleted } else { .unavailable }
        while let publish = unconfirmed.popFirst() { publish.answer(.refused(reason)) }
    }
}
