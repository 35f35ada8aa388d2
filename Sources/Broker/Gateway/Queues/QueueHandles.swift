import NodeTypes
package import Primitives
import QueueClient
package import Topology

/// An event loop's handles of the queues that its clients use. Keeps each handle's queue client pointed at the queue's
/// leader, and drops idle handles.
package final class QueueHandles {
    private unowned let gateway: GatewayContext
    private(set) var byGroup: [GroupID: QueueHandle] = [:]
    private var dirtyQueues: [QueueHandle] = []
    /// Queues whose commands wait until the peer link to the leader has drained, or the lease is renewed.
    private var deferredQueues: [QueueHandle] = []
    let spools = SpoolRounds()
    private var spareMessages: [(NodeID, ClientMessage)] = []
    private var spareEvents: [QueueClientEvent] = []
    private var lateNodes: [NodeID] = []
    /// Increases whenever a node becomes late or goes down.
    private var failureCount: UInt64 = 0

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }

    private func sorted(where isIncluded: (QueueHandle) -> Bool) -> [QueueHandle] {
        byGroup.values.filter(isIncluded).sorted { $0.group < $1.group }
    }

    package func handle(for group: GroupID) -> QueueHandle {
        if let existingHandle = byGroup[group] { return existingHandle }
        let handle = QueueHandle(group: group, gateway: gateway, generation: gateway.nextClientGeneration())
        byGroup[group] = handle
        node.wakeQueue(group)
        let (leader, term) = node.leader(of: group)
        handle.client.leaderChanged(to: leader, term: term)
        return handle
    }

    /// Redirects the queue client to a reachable member if its leader is unreachable. A node without a replica of the
    /// queue is notified neither of a new leader nor of the old leader's return, so it must ask a member.
    private func redirectIfLeaderIsDown(_ handle: QueueHandle) {
        guard handle.client.needsRedirect(isUp: node.isUp) else { return }
        let (member, _) = node.leader(of: handle.group)
        if let member, node.isUp(member) { handle.client.redirect(to: member) }
    }

    /// Whether the handle is attached to a leader that is not late.
    func isInContact(_ handle: QueueHandle) -> Bool {
        handle.client.isAttached && handle.client.leader.map(lateNodes.contains) == false
    }

    /// Asks for an election if a client waits for a leader that is unknown, down or late. Other queues are paced.
    @inline(__always)
    func expediteElectionIfNeeded(of handle: QueueHandle) {
        if !handle.client.isAttached || !lateNodes.isEmpty { expediteElection(of: handle) }
    }

    private func expediteElection(of handle: QueueHandle) {
        let occasion = handle.client.epoch + failureCount
        guard handle.client.isAwaited, handle.lastExpedited != occasion,
            handle.client.leader.map({ lateNodes.contains($0) || !node.isUp($0) }) ?? true
        else { return }
        handle.lastExpedited = occasion
        node.expediteElection(of: handle.group)
    }

    /// Redirects the queue client to a member that may know the leader. Used on nodes without a replica of the queue.
    private func redirect(_ handle: QueueHandle, to member: NodeID?) {
        guard let member, handle.client.needsRedirect(isUp: node.isUp) else { return }
        handle.client.redirect(to: member)
    }

    func forget(_ handle: QueueHandle) {
        guard byGroup[handle.group] === handle else { return }
        handle.updateUnansweredBytes()
        byGroup[handle.group] = nil
    }

    /// Returns a queue's handle; nil if the queue was deleted. Used for requests outside a client's channel.
    package func existing(_ group: GroupID) -> QueueHandle? {
        node.topology.queue(group: group).map { _ in handle(for: group) }
    }

    /// Asks a queue's leader for its numbers of messages and consumers.
    ///
    /// - Parameter asDemand: counts only the consumers of priority 0 or more that can take a message. Such a request
    ///   writes nothing to the log and does not keep the queue from expiring.
    package func counts(of record: QueueRecord, asDemand: Bool = false, _ answer: @escaping (CountsAnswer) -> Void) {
        guard let handle = existing(record.group) else { return answer(.queueGone) }
        handle.requestCounts(deadline: gateway.now + gateway.configuration.countsTimeout, isDemand: asDemand, answer)
    }

    /// Runs `action` once the queue responds, so that a command is not left pending after its caller stops waiting.
    package func whenAnswered(
        by record: QueueRecord, while isAwaited: @escaping () -> Bool, _ action: @escaping () -> Void
    ) {
        counts(of: record) { [gateway] answer in
            guard isAwaited() else { return }
            if answer == .timeout {
                gateway.queues.whenAnswered(by: record, while: isAwaited, action)
            } else {
                action()
            }
        }
    }

    /// Returns the next reachable member after `last`, round-robin, or `last` if there is no other.
    private func nextMember(of group: GroupID, after last: NodeID) -> NodeID {
        guard !gateway.planted(.leaderGuessed) else { return last }
        let members = node.topology.queue(group: group)?.members ?? []
        let reachable = members.filter(node.reaches)
        return reachable.first { $0 > last } ?? reachable.first ?? last
    }

    /// Whether enough of a queue's voters are reachable to elect a leader. A reachable remote leader counts as proof.
    func hasLiveMajority(_ group: GroupID) -> Bool {
        if let handle = byGroup[group], handle.client.isAttached, let leader = handle.client.leader,
            leader != node.nodeID, node.reaches(leader)
        {
            return true
        }
        let voters = node.topology.queue(group: group)?.holders ?? []
        return voters.count(where: node.reaches) >= majority(of: voters.count)
    }

    // MARK: Flushing

    var needsFlush: Bool { !dirtyQueues.isEmpty }

    func flush(hasLease: Bool) {
        var handles: [QueueHandle] = []
        swap(&handles, &dirtyQueues)
        var messages: [(NodeID, ClientMessage)] = []
        swap(&messages, &spareMessages)
        for handle in handles {
            invariant(handle.isDirty, "a queue is listed once for a flush")
            handle.isDirty = false
            expediteElectionIfNeeded(of: handle)
            if hasLease || handle.isTransient { flush(handle, &messages) } else { deferFlush(handle) }
            handle.updateUnansweredBytes()
            // The queue client has dropped the commands that a new leader reports as applied, so publishers may resume.
            handle.unblockPublishers()
            handle.closes?.completeFinishedCloses()
        }
        swap(&messages, &spareMessages)
        handles.removeAll(keepingCapacity: true)
        if dirtyQueues.isEmpty { swap(&handles, &dirtyQueues) }
    }

    /// Sends a queue client's pending commands, up to the capacity of the peer link to the leader. The limit matters
    /// after an outage, when many queue clients resend all their commands at once.
    private func flush(_ handle: QueueHandle, _ messages: inout [(NodeID, ClientMessage)]) {
        guard let leader = handle.client.leader else { return }
        handle.withdrawUnawaited()
        // Each use of the property would load the unowned gateway again.
        let node = node
        let budget = node.commandBudget(to: leader)
        handle.client.flush(budget: budget ?? 0, into: &messages)
        for (recipient, message) in messages { node.send(message, group: handle.group, to: recipient) }
        messages.removeAll(keepingCapacity: true)
        if !handle.pendingTraces.isEmpty { handle.reportTraces() }
        guard handle.client.needsFlush else { return }
        if budget != nil { handle.markDirty() } else { deferFlush(handle) }
    }

    func scheduleFlush(_ handle: QueueHandle) {
        handle.isDirty = true
        dirtyQueues.append(handle)
        gateway.requestFlush()
    }

    private func deferFlush(_ handle: QueueHandle) {
        guard !handle.isFlushDeferred else { return }
        handle.isFlushDeferred = true
        deferredQueues.append(handle)
    }

    func resumeDeferred() {
        for handle in exchange(&deferredQueues, with: []) {
            handle.isFlushDeferred = false
            handle.markDirty()
        }
    }

    // MARK: Events from the node

    func leaderChanged(_ group: GroupID, node: NodeID?, term: Term) {
        guard let handle = byGroup[group] else { return }
        handle.client.leaderChanged(to: node, term: term)
        if term == .zero { redirect(handle, to: node) }
        handle.markDirty()
    }

    /// Sends waiting commands ahead of the election's result, so that they share the new leader's first append.
    func follow(candidate: NodeID, of group: GroupID, in term: Term) {
        guard let handle = byGroup[group], handle.client.isAwaited,
            handle.client.term < term || handle.client.leader == nil
        else { return }
        leaderChanged(group, node: candidate, term: term)
    }

    func receive(_ message: LeaderMessage, group: GroupID, from node: NodeID) {
        guard let handle = byGroup[group] else { return }
        var events: [QueueClientEvent] = []
        swap(&events, &spareEvents)
        handle.client.receive(message, from: node, into: &events)
        for event in events { handle.handle(event) }
        events.removeAll(keepingCapacity: true)
        swap(&events, &spareEvents)
        handle.unblockPublishers()
        handle.markDirty()
    }

    func nodeUp(_ node: NodeID) {
        for handle in sorted(where: { _ in true }) {
            handle.client.nodeUp(node)
            handle.checkOwnerReachability()
            redirectIfLeaderIsDown(handle)
            handle.markDirty()
        }
    }

    func set(_ peer: NodeID, isLate: Bool) {
        lateNodes.removeAll { $0 == peer }
        guard isLate else { return }
        lateNodes.append(peer)
        failureCount += 1
        for handle in sorted(where: { $0.client.leader == peer && $0.client.isAwaited }) {
            expediteElection(of: handle)
        }
    }

    func nodeDown(_ peer: NodeID) {
        set(peer, isLate: false)
        failureCount += 1
    }

    func peerLinkReset(_ node: NodeID) {
        for handle in sorted(where: { $0.client.leader == node || $0.client.leader == nil }) {
            handle.client.peerLinkReset(node)
            redirectIfLeaderIsDown(handle)
            handle.markDirty()
        }
    }

    func tick(now: Instant) {
        var idleHandles: [QueueHandle] = []
        let dueHandles = sorted {
            $0.hasCountRequests || $0.client.needsTick || $0.client.isIdle || !$0.waiters.isEmpty
                || $0.ownerMonitor?.spool != nil || $0.client.awaitsLeader != ($0.leaderlessSince != nil)
        }
        for handle in dueHandles {
            handle.leaderlessSince = handle.client.awaitsLeader ? handle.leaderlessSince ?? now : nil
            if handle.hasCountRequests { handle.expireCounts(now: now) }
            handle.checkWaiters(now: now)
            handle.checkOwnerReachability()
            if handle.client.needsTick {
                handle.client.tick(now: now) { [group = handle.group] in nextMember(of: group, after: $0) }
                handle.lastExpedited = nil
                redirectIfLeaderIsDown(handle)
                handle.markDirty()
            } else if handle.client.isIdle && handle.ownerMonitor?.spool == nil {
                // Only its writer ends a spool, and has it replayed if the queue has lost the session.
                idleHandles.append(handle)
            }
        }
        // A callback above may have started to use an idle handle, so check again. A deferred handle is kept, so that
        // `QueueHandles.deferredQueues` never lists a queue twice.
        for handle in idleHandles where handle.client.isIdle && !handle.isFlushDeferred { forget(handle) }
    }
}
