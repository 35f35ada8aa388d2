import NodeTypes
package import Primitives
import QueueClient
package import Topology

extension GatewayLoop {
    /// Returns a queue's handle for requests made outside a client's channel; nil if the queue was deleted.
    func existing(_ group: GroupID) -> QueueHandle? {
        node.topology.queue(group: group).map { _ in handle(for: group) }
    }

    /// Asks a queue's leader for its numbers of messages and consumers.
    ///
    /// - Parameter asDemand: counts only the consumers of priority 0 or more that can take a message. Such a request
    ///   writes nothing to the log and does not keep the queue from expiring. It requires the feature `links`.
    package func counts(of record: QueueRecord, asDemand: Bool = false, _ answer: @escaping (CountsAnswer) -> Void) {
        guard let handle = existing(record.group) else { return answer(.queueGone) }
        handle.requestCounts(deadline: now + BrokerConfiguration.countsTimeout, isDemand: asDemand, answer)
    }

    /// Runs `action` once the queue responds, so that a command is not left pending after its caller stops waiting.
    func whenAnswered(
        by record: QueueRecord, while isAwaited: @escaping () -> Bool, _ action: @escaping () -> Void
    ) {
        counts(of: record) { [self] answer in
            guard isAwaited() else { return }
            if answer == .timeout { whenAnswered(by: record, while: isAwaited, action) } else { action() }
        }
    }

    /// Returns the reachable member of a queue that follows `last` in a cycle, or `last` if there is no other.
    func nextMember(of group: GroupID, after last: NodeID) -> NodeID {
        guard !planted(.guessesLeader) else { return last }
        let members = node.topology.queue(group: group)?.members ?? []
        let reachable = members.filter { $0 == node.nodeID || node.isUp($0) && node.isLinked($0) }
        return reachable.first { $0 > last } ?? reachable.first ?? last
    }

    /// Whether enough of a queue's voters are up for it to have a leader. A leader may reach more than this node does.
    func hasLiveMajority(_ group: GroupID) -> Bool {
        if let handle = queues[group], handle.client.isAttached, let leader = handle.client.leader,
            leader != node.nodeID, node.isUp(leader)
        {
            return true
        }
        let voters = node.topology.queue(group: group)?.holders ?? []
        return 2 * voters.count(where: node.isUp) > voters.count
    }

    /// True on one event loop in the cluster: the main loop of the queue's preferred leader or owner.
    func isPreferredGateway(of queue: QueueRecord) -> Bool {
        guard isMainLoop else { return false }
        switch queue.placement {
        case .quorum(_, let leader): return leader == node.nodeID
        case .transient(let owner, _, _): return owner == node.nodeID
        }
    }

    /// Deletes a closed connection's exclusive queues. `completion` runs when they are deleted or a retry is queued.
    func connectionGone(_ owner: ConnectionOwner, completion: @escaping () -> Void) {
        let queues = node.topology.exclusiveQueues(of: owner)
        afterDeadLetters(queues, within: GatewayLoop.shortDeadLetterTimeout) { [self] in
            deleteInBatches(queues[...]) { [self] in cleanUp(.connectionClosed(owner), completion: completion) }
        }
    }

    /// The most queues of a closed connection that are deleted together. Every node applies a batch in one turn.
    private static let deletionBatch = 256

    /// Deletes queues one batch after another, until at most one batch is left or a deletion fails. The caller's
    /// `connectionClosed` command removes the rest.
    private func deleteInBatches(_ queues: ArraySlice<QueueRecord>, then completion: @escaping () -> Void) {
        guard queues.count > GatewayLoop.deletionBatch else { return completion() }
        var unanswered = GatewayLoop.deletionBatch
        var hasFailed = false
        for queue in queues.prefix(GatewayLoop.deletionBatch) {
            node.propose(.deleteQueue(vhost: queue.vhost, name: queue.name, expected: queue.id)) { [self] result in
                precondition(unanswered > 0, "a proposal is answered once")
                unanswered -= 1
                if case .failure = result { hasFailed = true }
                guard unanswered == 0 else { return }
                deleteInBatches(hasFailed ? [] : queues.dropFirst(GatewayLoop.deletionBatch), then: completion)
            }
        }
    }

    /// Proposes a change, and queues it for a retry if it fails. `completion` runs after the first attempt.
    func cleanUp(_ command: TopologyCommand, completion: @escaping () -> Void = {}) {
        node.propose(command) { [self] result in
            if case .failure = result { metadataWork.cleanups.append(command) }
            completion()
        }
    }

    func retryCleanups() {
        guard !metadataWork.cleanups.isEmpty else { return }
        let due = metadataWork.cleanups
        metadataWork.cleanups.removeAll()
        for command in due { cleanUp(command) }
    }

    /// Chooses the members of a new group. This node, where the client is, is one of them unless `isAnywhere`, or it
    /// is being removed or has an alarm. It is then also the preferred leader, unless `isBalanced`.
    package func placeQuorumQueue(size: Int, isBalanced: Bool, isAnywhere: Bool = false) -> QueuePlacement {
        let here = node.nodeID
        var candidates = node.members
        if !candidates.contains(here) { candidates.append(here) }
        // Rotation makes event loops that see the same counts break ties differently.
        let start = Int(nextNumber() % UInt64(candidates.count))
        let nodes = eligibleNodes(among: Array(candidates[start...] + candidates[..<start]))
        return metadataWork.placer.place(
            size: size, anchor: isAnywhere ? nil : here, among: nodes, isBalanced: isBalanced || isAnywhere,
            in: node.topology)
    }

    package func eligibleNodes(among members: [NodeID]) -> EligibleNodes {
        // A small cluster has no scoped alarms, because an alarm blocks all publishers wherever their queues are.
        let isBlind = planted(.placesOnAlarmedNodes) || !isMainLoop && planted(.keepsAlarmsOnMainLoop)
        let alarmed = isBlind ? [] : alarms.active.scoped.keys.sorted()
        return EligibleNodes(
            members, isUp: { $0 == node.nodeID || node.isUp($0) && lease.state(of: $0) == .serving }, alarmed: alarmed,
            in: node.topology,
            at: node.wallTime)
    }
}
