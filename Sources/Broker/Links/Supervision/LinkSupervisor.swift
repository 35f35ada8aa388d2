import AMQP
package import Gateway
import Logging
import Primitives
package import Topology

/// Runs the links that the placement gives to this node, and maintains the placement while the node leads the metadata.
///
/// It is confined to the node's main event loop. In a cluster without links it has no timer.
package final class LinkSupervisor {
    /// A link that this node runs or is still stopping.
    private final class Entry {
        let plan: LinkPlan
        let epoch: UInt64
        let since: WallTime
        /// Nil for a paused or refused link.
        var link: Link?
        var refusal: String?
        var cleanUp: SourceVisit?
        /// Keeps the queue of a paused or refused shovel from expiring.
        var renewal: SourceVisit?
        var nextRenewal = Instant.zero
        /// The entry is removed once its link has stopped. Until then, no successor starts.
        var isLeaving = false
        /// The link is stopping, or its clean-up is running.
        var isBusy = false
        /// A shovel has moved its messages, and its definition is to be deleted.
        var isFinished = false
        var isDeleting = false

        init(_ plan: LinkPlan, epoch: UInt64, since: WallTime) {
            self.plan = plan
            self.epoch = epoch
            self.since = since
        }
    }

    private static let tickInterval = Interval.milliseconds(100)
    /// A node runs links only for this long after it last confirmed that its metadata is current, because another node
    /// may take over the links of a node that is cut off.
    private static let lease = Interval.seconds(3)
    private static let renewalInterval = Interval.seconds(3_600)

    package let context: LinkContext
    private var plans: [(plan: LinkPlan, slot: Int)] = []
    /// One plan of each slot in use, ascending by slot.
    private var slots: [(slot: Int, plan: LinkPlan)] = []
    private var placement = LinkPlacement()
    private let sweeper = LinkStateSweeper()
    private var entries: [LinkID: Entry] = [:]
    /// The keys of `entries` in a fixed order, which keeps the simulator deterministic.
    private var entryOrder: [LinkID] = []
    private var confirmedAt: Instant?
    private var isConfirming = false
    private var isAssigning = false
    private var isTicking = false
    private var isUpdateDue = false
    private var hasTopologyChanged = true
    private var needsReconciling = false
    private var hasAssignedSlots = false
    private var needsPlanning = true
    private var isStopped = false

    /// Starts supervising. The gateway retains the supervisor from then on.
    @discardableResult package init(on gateway: GatewayLoop, dialer: any LinkDialer, adapters: LocalAdapters) {
        context = LinkContext(gateway, dialer: dialer, adapters: adapters)
        gateway.metadataWork.observer = self
        scheduleUpdate()
    }

    private var node: any BrokerNode { context.gateway.node }

    /// The links that this node runs, or would run if they were not paused.
    package var statuses: [LinkStatus] {
        entryOrder.compactMap { entries[$0] }.filter { !$0.isLeaving }.map { entry in
            if let link = entry.link { return link.status }
            var status = LinkStatus(entry.plan.id, since: entry.since)
            let options = entry.plan.makeRole(context).options
            status.sourceURI = options.sourceURIs[0].redacted
            status.targetURI = options.targetURIs[0].redacted
            status.state = entry.refusal == nil ? .paused : .failed
            status.reason = entry.refusal
            return status
        }
    }

    /// Restarts a link, and returns false if this node does not run it.
    package func restart(_ id: LinkID) -> Bool {
        guard let entry = entries[id] else { return false }
        if !entry.plan.isPaused && !entry.isLeaving { stopAndRemove(entry, cleanUp: nil) }
        needsReconciling = true
        return true
    }

    /// Removes what a deleted link has declared at its source, although this node did not run it.
    func cleanUp(deleted plan: LinkPlan) {
        guard entries[plan.id] == nil else { return }
        let entry = Entry(plan, epoch: 0, since: node.wallTime)
        entry.isLeaving = true
        entries[plan.id] = entry
        entryOrder.append(plan.id)
        needsReconciling = true
        scheduleUpdate()
    }

    /// Stops all links gracefully, because the node is stopping.
    package func stop(then done: @escaping () -> Void) {
        isStopped = true
        let links = entryOrder.compactMap { entries[$0]?.link }
        var runningCount = links.count + 1
        let onLinkStopped = {
            runningCount -= 1
            if runningCount == 0 { done() }
        }
        for link in links { link.stop(then: onLinkStopped) }
        onLinkStopped()
    }

    /// Closes all sockets at once, as the end of the process would.
    package func abort() {
        isStopped = true
        for entry in entryOrder.compactMap({ entries[$0] }) {
            entry.link?.abort()
            entry.cleanUp?.abort()
            entry.renewal?.abort()
        }
    }

    // MARK: Following the metadata

    private func scheduleUpdate() {
        guard !isUpdateDue else { return }
        isUpdateDue = true
        // Batch bursts of changes, such as those of an import.
        node.schedule(after: plans.count < 100 ? .milliseconds(5) : LinkSupervisor.tickInterval) { [weak self] in
            self?.isUpdateDue = false
            self?.update()
        }
    }

    private func update() {
        let topologyChanged = hasTopologyChanged
        hasTopologyChanged = false
        let isReplanned = sweeper.takeDefinitionChange(in: node.topology) || needsPlanning
        if isReplanned {
            needsPlanning = false
            needsReconciling = true
            plans = LinkPlan.all(in: node.topology).map { ($0, LinkPlacement.slot(of: $0.id)) }
            slots = Dictionary(plans.map { ($0.slot, $0.plan) }) { first, _ in first }.map { ($0.key, $0.value) }
                .sorted { $0.slot < $1.slot }
            placement = LinkPlacement(in: node.topology)
            context.localShovels = LocalShovels(plans.map(\.plan))
            hasAssignedSlots = slots.contains { epoch(of: $0.slot) != nil }
        }
        if !isStopped {
            announceDrain()
            assignSlots()
            sweeper.sweep(plans.map(\.plan), areNew: isReplanned, on: node)
            renewLease()
            if needsReconciling { reconcile() }
        }
        for entry in entryOrder.compactMap({ entries[$0] }) {
            entry.link?.tick(topologyChanged: topologyChanged)
            entry.cleanUp?.tick()
            entry.renewal?.tick()
            if entry.link == nil && !entry.isLeaving && !isStopped { renewBuffer(of: entry) }
            if entry.isFinished && !entry.isDeleting { deleteDefinition(of: entry) }
        }
        if !hasTopologyChanged { context.bindingChanges = BindingChanges() }
        guard !isTicking, !(plans.isEmpty && entries.isEmpty) else { return }
        isTicking = true
        node.schedule(after: LinkSupervisor.tickInterval) { [weak self] in
            self?.isTicking = false
            self?.update()
        }
    }

    /// The epoch in which this process runs a slot; nil if it does not.
    private func epoch(of slot: Int) -> UInt64? {
        placement[slot].flatMap { $0.node == node.nodeID && $0.incarnation == node.incarnation ? $0.epoch : nil }
    }

    private func announceDrain() {
        let isDrained = context.gateway.isShuttingDown
        guard !slots.isEmpty, !isAssigning, placement.isDrained(node.nodeID, node.incarnation) != isDrained else {
            return
        }
        var next = placement
        next.setDrained(isDrained, node.nodeID, node.incarnation)
        propose(next)
    }

    private func propose(_ next: LinkPlacement) {
        isAssigning = true
        node.propose(next.command(replacing: node.topology)) { [weak self] _ in self?.isAssigning = false }
    }

    private func assignSlots() {
        guard !slots.isEmpty, !isAssigning, node.leader(of: .topology).node == node.nodeID else { return }
        let topology = node.topology
        let nodes = node.members.filter(node.isUp).compactMap { id in topology.incarnation(of: id).map { (id, $0) } }
        var next = placement
        next.assign(slots.map(\.slot).filter { !mayStillRun($0) }, to: nodes, now: node.wallTime) { slot in
            slots.first { $0.slot == slot }?.plan.localQueue(in: topology).flatMap { node.leader(of: $0.group).node }
        }
        if next != placement { propose(next) }
    }

    /// Whether a slot's node is unresponsive, but may only be paused and still has its lease. Moving its links would
    /// redeliver the messages that they hold.
    private func mayStillRun(_ slot: Int) -> Bool {
        guard let runner = placement[slot], let since = context.gateway.messaging.unreachableSince[runner.node] else {
            return false
        }
        return context.now - since < LinkSupervisor.lease && !node.hasEnded(runner.node)
            && !placement.isDrained(runner.node, runner.incarnation)
    }

    private func renewLease() {
        let now = context.now
        if let confirmedAt, now - confirmedAt > LinkSupervisor.lease {
            self.confirmedAt = nil
            needsReconciling = true
            if entries.values.contains(where: { $0.link != nil }) {
                context.gateway.logger.warning(
                    "stopping this node's links, because it cannot reach the metadata leader")
            }
        }
        guard hasAssignedSlots, !isConfirming, confirmedAt.map({ now - $0 >= .seconds(1) }) ?? true else { return }
        isConfirming = true
        node.confirmMetadata { [weak self] isCurrent in
            guard let self else { return }
            isConfirming = false
            guard isCurrent else { return }
            if confirmedAt == nil {
                needsReconciling = true
                scheduleUpdate()
            }
            confirmedAt = now
        }
    }

    // MARK: Starting and stopping links

    private func reconcile() {
        needsReconciling = false
        let plansByID = Dictionary(plans.map { ($0.plan.id, $0) }) { first, _ in first }
        for entry in entryOrder.compactMap({ entries[$0] }) {
            guard let (plan, slot) = plansByID[entry.plan.id], plan.token == entry.plan.token else {
                stopAndRemove(entry, cleanUp: .deleted)
                continue
            }
            let hasLease = confirmedAt != nil || entry.isFinished
            if entry.isLeaving || plan != entry.plan || epoch(of: slot) != entry.epoch || !hasLease {
                stopAndRemove(entry, cleanUp: plan.hasOtherSource(than: entry.plan) ? .sourceChanged : nil)
            }
        }
        entryOrder.removeAll { entries[$0] == nil }
        guard confirmedAt != nil else { return }
        for (plan, slot) in plans where entries[plan.id] == nil {
            if let epoch = epoch(of: slot) { start(plan, epoch: epoch) }
        }
    }

    private func start(_ plan: LinkPlan, epoch: UInt64) {
        let entry = Entry(plan, epoch: epoch, since: node.wallTime)
        entries[plan.id] = entry
        entryOrder.append(plan.id)
        guard !plan.isPaused else { return }
        let role = plan.makeRole(context)
        // A definition may have been imported, or stored before its author lost a tag or the rule existed.
        if node.topology.user(plan.author)?.tags.contains("administrator") == false {
            entry.refusal =
                (role.options.sourceURIs + role.options.targetURIs).compactMap {
                    $0.refusal(ofAuthor: plan.author, context.gateway.configuration, node.topology)
                }.first
        }
        if let refusal = entry.refusal {
            return context.gateway.logger.warning("link does not start: \(refusal)", metadata: plan.id.metadata)
        }
        let link = Link(plan.id, token: plan.token, epoch: epoch, role: role, context)
        link.onFinished = { [weak self, weak entry] in
            entry?.isFinished = true
            self?.context.gateway.logger.info(
                "shovel has moved its messages and is deleted", metadata: plan.id.metadata)
            self?.scheduleUpdate()
        }
        entry.link = link
    }

    /// Another broker deletes a queue that release 0.5.0 has declared once it has been unused for a day. A declaration
    /// counts as a use.
    private func renewBuffer(of entry: Entry) {
        guard context.now >= entry.nextRenewal else { return }
        entry.nextRenewal = context.now + LinkSupervisor.renewalInterval
        guard let (name, uris) = entry.plan.remoteBuffer else { return }
        entry.renewal?.abort()
        entry.renewal = SourceVisit(
            entry.plan.id, to: uris, name: "Paused shovel", risk: "cannot renew the queue of a paused shovel", context,
            requests: { source, done in
                source.ask(.queueDeclare(QueueDeclare(queue: name, passive: true))) { _ in done() }
            }, done: {})
    }

    /// Takes the next step in removing an entry. The definition may change while the link stops, so the need for a
    /// clean-up is decided only afterwards.
    private func stopAndRemove(_ entry: Entry, cleanUp reason: CleanUpReason?) {
        guard !entry.isBusy else { return }
        let done = { [weak self, weak entry] in
            entry?.isBusy = false
            self?.needsReconciling = true
            self?.scheduleUpdate()
        }
        let wasLeaving = entry.isLeaving
        entry.isLeaving = true
        entry.renewal.take()?.abort()
        if let link = entry.link, !wasLeaving {
            entry.isBusy = true
            return link.stop(then: done)
        }
        let role = entry.link?.role ?? entry.plan.makeRole(context)
        if let reason, entry.cleanUp == nil, entry.plan.hasStarted, role.needsCleanUp {
            entry.isBusy = true
            entry.cleanUp = SourceVisit(
                entry.plan.id, to: role.options.sourceURIs, name: "Link clean-up",
                risk: "the queue of a deleted link may remain", context,
                requests: { role.cleanUp($0, reason, done: $1) }, done: done)
        } else {
            entries[entry.plan.id] = nil
        }
    }

    private func deleteDefinition(of entry: Entry) {
        let id = entry.plan.id
        guard !entry.isLeaving, let parameter = node.topology.linkParameter(.shovel, vhost: id.vhost, name: id.name)
        else {
            return
        }
        entry.isDeleting = true
        node.propose(parameter.removal) { _ in entry.isDeleting = false }
    }
}

extension LinkSupervisor: TopologyObserver {
    package func topologyChanged(_ changes: [TopologyChange]) {
        hasTopologyChanged = true
        for change in changes {
            if case .linksChanged = change { sweeper.noteParameterChange() }
            if case .replaced = change { sweeper.noteParameterChange() }
        }
        needsPlanning = needsPlanning || changes.contains { FederationPlans.areAffected(by: $0, in: node.topology) }
        if !entries.isEmpty { for change in changes { context.bindingChanges.note(change) } }
        scheduleUpdate()
    }
}

extension GatewayLoop {
    /// Nil on all event loops but the main one, and until the node is ready.
    package var linkSupervisor: LinkSupervisor? { metadataWork.observer as? LinkSupervisor }
}
