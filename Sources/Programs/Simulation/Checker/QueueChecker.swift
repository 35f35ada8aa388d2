import Primitives
import QuorumQueue
import Replication
import Topology

/// Keeps a `QueueModel` of each queue and a record of each published message, and checks what clients are told.
final class QueueChecker: SimulationComponent {
    struct Published {
        var group: GroupID
        var stamp: MessageStamp
        var isConfirmed = false
        /// The number of deliveries, less those that a client requeued or still held when its connection ended.
        var settleableDeliveries = 0
        var isReceived = false
        var isReceivedAsFirstDelivery = false
        var isWithdrawn = false
        /// Identifies the sequence within which the message must stay in order; nil for a delayed message.
        var orderingKey: OrderingKey?
        /// The message's number in the queue to which an operator has begun to move it.
        var copy: UInt64?
    }

    unowned let simulation: Simulation
    private(set) var models: [GroupID: QueueModel] = [:]
    /// All published messages, by message number from 1.
    var published: [Published] = []
    private var movedCopies: [UInt64: [UInt64]] = [:]
    /// Queues that clients have deleted. `pendingDeletions` counts the pending deletions with `if-empty`.
    private var deletedGroups: Set<GroupID> = []
    private var pendingDeletions: [GroupID: Int] = [:]
    private var deadLetters = DeadLetterCheck()
    var takeovers = TakeoverCheck()
    private var publishers: [(group: GroupID, count: UInt64)] = []
    private(set) var confirmedCount: UInt64 = 0
    /// The queues that cannot recover from the loss of a majority. An operator deletes them.
    var abandoned: Set<GroupID> = []

    init(_ simulation: Simulation) { self.simulation = simulation }

    func apply(_ entry: Entry) {
        let group = entry.group
        if simulation.shovels?.checker.apply(entry) == true { return }
        if simulation.streams?.checker.apply(entry) == true { return }
        if simulation.mqtt?.model.apply(entry) == true { return }
        if simulation.applications?.tenant.apply(entry) == true { return }
        var model =
            models.removeValue(forKey: group)
            ?? QueueModel(group, getsDeadLetters: QueueProfile.getsDeadLetters(topology.queue(group: group)?.name))
        let getsDeadLetters = model.getsDeadLetters
        if getsDeadLetters { deadLetters.targets.insert(group) }
        model.machine.planted.activeBug = plant?.needsWorkQueues == true ? plant : nil
        if simulation.options.hasSingleMessages && model.applied == .zero { prepareForJobs(&model) }
        takeovers.check(entry, model, in: simulation)
        model.apply(entry) { message($0, in: group, getsDeadLetters: getsDeadLetters) }
        if entry.index.rawValue % 256 == 0 { model.compareAll() }
        simulation.trace.log(
            "\(group), \(topology.queue(group: group)?.name ?? "deleted"), \(entry.index): \(entry.commands)")
        if let fault = model.fault { fail(fault.invariant, fault.detail) }
        if let loss = deadLetters.check(model, in: topology) { fail("no loss", loss) }
        if let duplicate = deadLetters.findDuplicate(model) { fail("dead letters arrive once", duplicate) }
        if simulation.options.hasWorkQueues { checkKeys(&model) }
        checkJobEvents(of: model)
        simulation.metadataChecker.checkType(model, of: group)
        if entry.header.timestamp > simulation.clocks.latestTime {
            let millisecondsAhead = entry.header.timestamp.milliseconds - simulation.clocks.latestTime.milliseconds
            fail(
                "the cluster's time",
                "\(entry.index) of \(group) is \(millisecondsAhead) ms ahead of all clocks but one")
        }
        models[group] = model
    }

    /// Discards the models of a group whose entries are lost or will be applied again.
    func forget(_ group: GroupID) {
        models[group] = nil
        deadLetters.forget(group)
        simulation.streams?.checker.forget(group)
        simulation.shovels?.checker.forget(group)
    }

    /// Withdraws the confirms of lost messages. Messages that are back in their queue may be delivered as new.
    func forgetMessages(lostWith surviving: SurvivingReplicas) {
        if deadLetters.targets.contains(where: surviving.isBroken) { deadLetters.hasLostTarget = true }
        for index in published.indices {
            let message = published[index]
            let isGone = topology.queue(group: message.group) == nil || abandoned.contains(message.group)
            guard isGone || surviving.isBroken(message.group) else { continue }
            guard !isGone, let fate = models[message.group]?.outcomes[UInt64(index) + 1] else {
                published[index].isConfirmed = false
                // The publisher may still have the message, and send it again.
                published[index].isReceivedAsFirstDelivery = false
                continue
            }
            if fate == nil { published[index].isReceivedAsFirstDelivery = false }
        }
    }

    // MARK: Publishes

    func newPublisher(of group: GroupID) -> UInt64 {
        publishers.append((group, 0))
        return UInt64(publishers.count)
    }

    /// Registers a message for one or more queues. The copies get consecutive numbers, starting with the stamp's.
    func newMessage(_ publisher: UInt64, _ options: PublishOptions, andTo others: [GroupID] = []) -> MessageStamp {
        publishers[Int(publisher) - 1].count += 1
        let (firstGroup, count) = publishers[Int(publisher) - 1]
        let stamp = MessageStamp(message: UInt64(published.count) + 1, publisher: publisher, number: count)
        for group in [firstGroup] + others {
            var message = Published(group: group, stamp: stamp)
            if options.delay == nil {
                message.orderingKey = OrderingKey(publisher: publisher, priority: options.priority)
            }
            published.append(message)
        }
        return stamp
    }

    /// Returns the number under which a queue knows the stamped message, or nil if it was not published there.
    func message(_ stamp: MessageStamp, in group: GroupID, getsDeadLetters: Bool) -> UInt64? {
        var number = stamp.message
        while number >= 1, number <= published.count, published[Int(number) - 1].stamp == stamp {
            // Clients publish to a name, so a message that has waited in its gateway reaches the queue's successor.
            if cluster.operatorChecks.isRedeclared(published[Int(number) - 1].group, as: group, in: topology) {
                published[Int(number) - 1].group = group
            }
            if published[Int(number) - 1].group == group || getsDeadLetters {
                return published[Int(number) - 1].isWithdrawn ? nil : number
            }
            if let copy = published[Int(number) - 1].copy, published[Int(copy) - 1].group == group { return copy }
            number += 1
        }
        return nil
    }

    func copies(of message: UInt64) -> [(number: UInt64, group: GroupID)] {
        guard message <= published.count else { return [] }
        let stamp = published[Int(message) - 1].stamp
        return zip(message..., published[(Int(message) - 1)...].prefix { $0.stamp == stamp }).map { ($0, $1.group) }
    }

    /// Records that the message's transaction was rolled back, so no queue may ever store it.
    func recordRolledBack(_ message: UInt64) { published[Int(message) - 1].isWithdrawn = true }

    /// Records a transactional move: the copy must be stored before the original leaves its queue.
    func copied(_ message: UInt64, as copy: UInt64) { movedCopies[message, default: []].append(copy) }

    // MARK: Deletions

    private func isGone(_ group: GroupID) -> Bool { abandoned.contains(group) || deletedGroups.contains(group) }

    func deleted(_ group: GroupID) {
        deletedGroups.insert(group)
        pendingDeletions[group] = nil
    }

    func beginDeletion(of group: GroupID) { pendingDeletions[group, default: 0] += 1 }

    func recordDeletionRefused(_ group: GroupID) {
        if let count = pendingDeletions[group] { pendingDeletions[group] = count > 1 ? count - 1 : nil }
    }

    func checkDeletion(of group: GroupID) {
        guard !isGone(group), let remainingMessage = models[group]?.oldestRemainingMessage else { return }
        fail(
            "conditional deletions", "\(group) was deleted as empty, but held message \(remainingMessage.stamp.message)"
        )
    }

    func checkGone(_ group: GroupID, _ name: String) {
        guard topology.queue(name)?.group == group else { return }
        fail("deletions", "\(name) was reported as deleted, but \(group) still exists")
    }

    func failUnlessDeleted(_ group: GroupID, _ event: String) {
        if !isGone(group) && pendingDeletions[group] == nil { fail("no surprise", event) }
    }

    func returned(of group: GroupID) {
        failUnlessDeleted(group, "a message to \(group) was returned, although the queue exists")
    }

    // MARK: Replies to clients

    /// The number of a queue's entries that are known to be committed.
    func applied(of group: GroupID) -> Int { models[group]?.counts.count ?? 0 }

    /// Checks that reported counts match a state of the queue at or after entry `since`, the newest at the request.
    func read(_ group: GroupID, since: Int, ready: UInt64, held: UInt64) {
        let counts = models[group]?.counts ?? []
        let isFresh = counts[max(0, min(since, counts.count) - 1)...].contains {
            UInt64($0.ready) == ready && UInt64($0.held) == held
        }
        if !isFresh && !(counts.isEmpty || since == 0) {
            fail(
                "reads are fresh",
                "\(group) reported \(ready) ready and \(held) unacknowledged messages, which is stale after "
                    + "entry \(since)")
        }
    }

    func confirmed(_ message: UInt64) { for copy in copies(of: message) { checkConfirmedIsStored(copy.number) } }

    private func checkConfirmedIsStored(_ message: UInt64) {
        let group = published[Int(message) - 1].group
        if isGone(group) { return }
        confirmedCount += 1
        guard let fate = models[group]?.outcomes[message] else {
            // A message to a deleted queue is unroutable, and is confirmed without being stored.
            if pendingDeletions[group] != nil { return }
            return fail(
                "confirm after commit", "message \(message) was confirmed and is not in the committed log of \(group)")
        }
        published[Int(message) - 1].isConfirmed = true
        if case .refused? = fate {
            fail("confirm after commit", "\(group) refused message \(message), and confirmed it")
        }
    }

    /// Checks a delivery, and returns the message's number if it was published to this queue.
    @discardableResult func delivered(
        _ group: GroupID, by process: SimulatedProcess, _ consumer: SimulatedConsumer, isRedelivered: Bool,
        _ body: Bytes
    ) -> UInt64? {
        let getsDeadLetters = models[group]?.getsDeadLetters ?? false
        guard let stamp = MessageStamp(body), let message = message(stamp, in: group, getsDeadLetters: getsDeadLetters)
        else {
            fail("no invention", "\(process.node) delivered a message that was never published")
            return nil
        }
        guard models[group]?.wasDeliveredTo(message, to: process.node, process.shard.incarnation) ?? false else {
            fail("exclusive assignment", "\(process.node) delivered message \(message), which \(group) never gave it")
            return nil
        }
        simulation.trace.log("\(process.node) delivered message \(message) of \(group) to '\(consumer.tag)'")
        if !isRedelivered && !getsDeadLetters { checkFirstDelivery(message, stamp, by: process, consumer) }
        let index = Int(message) - 1
        guard published[index].group == group else { return nil }
        if isRedelivered && !published[index].isReceived { checkOvertaken(message, stamp, in: group, consumer) }
        published[index].isReceived = true
        published[index].settleableDeliveries += 1
        return message
    }

    /// Records that a client requeued a delivery or lost its connection, so the delivery cannot settle the message.
    func released(_ message: UInt64) { published[Int(message) - 1].settleableDeliveries -= 1 }

    private func checkFirstDelivery(
        _ message: UInt64, _ stamp: MessageStamp, by process: SimulatedProcess, _ consumer: SimulatedConsumer
    ) {
        let index = Int(message) - 1
        if published[index].isReceivedAsFirstDelivery {
            fail("dedup", "message \(message) was delivered twice without the redelivered flag")
        }
        published[index].isReceivedAsFirstDelivery = true
        guard let orderingKey = published[index].orderingKey else { return }
        if let newest = consumer.newest[orderingKey], newest >= stamp.number {
            fail(
                "FIFO",
                "\(process.node)/\(consumer.tag) got message \(stamp.number) of publisher \(stamp.publisher) after "
                    + "\(newest)")
        }
        consumer.newest[orderingKey] = stamp.number
    }

    /// Checks a message that is marked as redelivered although no client has received it. It may arrive out of order
    /// only if it was assigned before.
    private func checkOvertaken(
        _ message: UInt64, _ stamp: MessageStamp, in group: GroupID, _ consumer: SimulatedConsumer
    ) {
        guard let orderingKey = published[Int(message) - 1].orderingKey,
            consumer.newest[orderingKey] ?? 0 > stamp.number,
            let records = models[group]?.records, records.assignments[message, default: 0] < 2
        else { return }
        fail("FIFO", "\(consumer.tag) got message \(message) after a later one, although it was not sent before")
    }

    /// Whether a message has left its queue in any way, or waits there as a dead letter.
    func hasDied(_ message: UInt64, in group: GroupID) -> Bool {
        guard let fate = models[group]?.outcomes[message] else { return false }
        guard fate == nil else { return true }
        return models[group]?.live.values.contains { $0.stamp.message == message && $0.death != nil } ?? false
    }

    /// Checks the outcome of every confirmed message at the end of a run, when all queues are empty.
    func checkFinalState() {
        for index in published.indices where published[index].isConfirmed && !isGone(published[index].group) {
            let message = published[index]
            let number = UInt64(index) + 1
            guard let fate = models[message.group]?.outcomes[number] else {
                fail("no loss", "confirmed message \(number) is gone")
                return
            }
            switch fate {
            case .purged, .dropped, .removed: break
            case .refused: fail("no loss", "message \(number) was both refused and confirmed")
            case .deadLettered:
                if !hasDeadLetter(message.stamp) {
                    fail("no loss", "confirmed message \(number) was dead-lettered, but is in no queue")
                }
            case .settled, .discarded:
                if !message.isReceived {
                    fail("no loss", "confirmed message \(number) was settled and never delivered")
                } else if case .settled? = fate, message.settleableDeliveries == 0 {
                    fail("no loss", "confirmed message \(number) was settled, but no client acknowledged it")
                }
            case nil:
                let isParked = models[message.group]?.isParked(number) ?? false
                if !isParked { fail("no loss", "confirmed message \(number) was not consumed") }
            }
        }
        for (message, copies) in movedCopies.sorted(by: { $0.key < $1.key }) { check(message, copies) }
    }

    private func check(_ message: UInt64, _ copies: [UInt64]) {
        let group = published[Int(message) - 1].group
        guard !isGone(group), case .settled?? = models[group]?.outcomes[message] else { return }
        let isInTarget = copies.contains { copy in
            let target = published[Int(copy) - 1].group
            guard !isGone(target), let fate = models[target]?.outcomes[copy] else { return isGone(target) }
            if case .refused? = fate { return false } else { return true }
        }
        if !isInTarget { fail("transactions", "message \(message) was moved, and is in neither queue") }
    }

    /// Whether a dead-letter queue has stored the message. Unlike `DeadLetterCheck`, this also covers a dead letter
    /// whose source was deleted or whose target had no route.
    private func hasDeadLetter(_ stamp: MessageStamp) -> Bool {
        deadLetters.hasLostTarget
            || models.contains { group, model in
                model.getsDeadLetters && (model.outcomes[stamp.message] != nil || abandoned.contains(group))
            }
    }

    func recordUnroutableTargets() { deadLetters.recordUnroutableTargets(in: topology, newestMessage: published.count) }
}
