import Primitives
import QuorumQueue
import Replication
import Topology

// What clients were told and got: checked against what the committed log says of every message.
extension Checker {
    func newPublisher(of group: GroupID) -> UInt64 {
        publishers.append((group, 0))
        return UInt64(publishers.count)
    }

    /// A message to one queue or several, which have it under consecutive numbers: the first is that of the stamp.
    func newMessage(_ publisher: UInt64, _ options: PublishOptions, andTo others: [GroupID] = []) -> MessageStamp {
        publishers[Int(publisher) - 1].count += 1
        let (home, count) = publishers[Int(publisher) - 1]
        let stamp = MessageStamp(message: UInt64(published.count) + 1, publisher: publisher, number: count)
        for group in [home] + others {
            var message = Published(group: group, stamp: stamp)
            if options.delay == nil { message.line = PublisherLine(publisher: publisher, priority: options.priority) }
            published.append(message)
        }
        return stamp
    }

    /// The number of the message in a queue that a stamp stands for; nil when nobody published it there.
    func message(_ stamp: MessageStamp, in group: GroupID, takesLetters: Bool) -> UInt64? {
        var number = stamp.message
        while number >= 1, number <= published.count, published[Int(number) - 1].stamp == stamp {
            if published[Int(number) - 1].group == group || takesLetters {
                return published[Int(number) - 1].isWithdrawn ? nil : number
            }
            number += 1
        }
        return nil
    }

    /// The transaction that published it is taken back: no queue may ever have it.
    func withdrawn(_ message: UInt64) { published[Int(message) - 1].isWithdrawn = true }

    /// The copy is stored before the message is taken from its queue.
    func copied(_ message: UInt64, as copy: UInt64) { movedCopies[message, default: []].append(copy) }

    // MARK: Deletions

    private func isGone(_ group: GroupID) -> Bool {
        simulation.abandoned.contains(group) || deletedGroups.contains(group)
    }

    /// Somebody deletes the queue, whatever is in it.
    func deleted(_ group: GroupID) {
        deletedGroups.insert(group)
        deletions[group] = nil
    }

    /// Somebody asks for the queue's deletion if it is empty.
    func beginDeletion(of group: GroupID) { deletions[group, default: 0] += 1 }

    /// The queue was not empty.
    func keptFromDeletion(_ group: GroupID) {
        if let count = deletions[group] { deletions[group] = count > 1 ? count - 1 : nil }
    }

    /// The queue was deleted because it was empty.
    func checkDeletion(of group: GroupID) {
        guard !isGone(group), let left = models[group]?.oldestNeeded else { return }
        fail("conditional deletions", "\(group) was deleted as empty, but held message \(left.stamp.message)")
    }

    /// A client was told that no queue has this name any more.
    func checkGone(_ group: GroupID, _ name: String) {
        guard topology.queue(name, vhost: "/")?.group == group else { return }
        fail("deletions", "\(name) was reported as deleted, but \(group) still exists")
    }

    /// The queue is deleted, or will be: what happened to its clients would be a fault otherwise.
    func expectGone(_ group: GroupID, _ event: String) {
        if !isGone(group) && deletions[group] == nil { fail("no surprise", event) }
    }

    /// A client got a message back that no queue took.
    func returned(of group: GroupID) {
        expectGone(group, "a message to \(group) was returned, although the queue exists")
    }

    // MARK: Answers

    /// Entries of a queue that are known to be committed.
    func applied(of group: GroupID) -> Int { models[group]?.counts.count ?? 0 }

    /// A client was told a queue's counts. They are those behind an entry that was not overtaken when it asked.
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

    func confirmed(_ message: UInt64) {
        let stamp = published[Int(message) - 1].stamp
        var number = message
        while number <= published.count, published[Int(number) - 1].stamp == stamp {
            isStored(number)
            number += 1
        }
    }

    private func isStored(_ message: UInt64) {
        let group = published[Int(message) - 1].group
        if isGone(group) { return }
        confirmedCount += 1
        guard let fate = models[group]?.fates[message] else {
            // It went nowhere, and nobody wanted to have it back.
            if deletions[group] != nil { return }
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
        let model = models[group]
        let takesLetters = model?.takesLetters ?? false
        guard let stamp = body.withUnsafeBytes({ MessageStamp($0) }),
            let message = message(stamp, in: group, takesLetters: takesLetters)
        else {
            fail("no invention", "\(process.node) delivered a message that was never published")
            return nil
        }
        guard model?.wasGiven(message, to: process.node, process.shard.incarnation) ?? false else {
            fail("exclusive assignment", "\(process.node) delivered message \(message), which \(group) never gave it")
            return nil
        }
        simulation.trace.log("\(process.node) delivered message \(message) of \(group) to '\(consumer.tag)'")
        if !isRedelivered && !takesLetters { checkFirstDelivery(message, stamp, by: process, consumer) }
        let index = Int(message) - 1
        guard published[index].group == group else { return nil }
        published[index].isReceived = true
        published[index].settleableDeliveries += 1
        return message
    }

    /// Records that a client requeued a delivery or lost its connection, so that this delivery settles nothing.
    func released(_ message: UInt64) { published[Int(message) - 1].settleableDeliveries -= 1 }

    private func checkFirstDelivery(
        _ message: UInt64, _ stamp: MessageStamp, by process: SimulatedProcess, _ consumer: SimulatedConsumer
    ) {
        let index = Int(message) - 1
        if published[index].isReceivedFresh {
            fail("dedup", "message \(message) was delivered twice without the redelivered flag")
        }
        published[index].isReceivedFresh = true
        guard let line = published[index].line else { return }
        if let newest = consumer.newest[line], newest >= stamp.number {
            fail(
                "FIFO",
                "\(process.node)/\(consumer.tag) got message \(stamp.number) of publisher \(stamp.publisher) after "
                    + "\(newest)")
        }
        consumer.newest[line] = stamp.number
    }

    /// Whether a message has ended as a dead letter, or is one.
    func hasDied(_ message: UInt64, in group: GroupID) -> Bool {
        guard let fate = models[group]?.fates[message] else { return false }
        guard fate == nil else { return true }
        return models[group]?.live.values.contains { $0.stamp.message == message && $0.death != nil } ?? false
    }

    /// At the end, with all queues empty: where every confirmed message has gone.
    func account() {
        for index in published.indices where published[index].isConfirmed && !isGone(published[index].group) {
            let message = published[index]
            let number = UInt64(index) + 1
            guard let fate = models[message.group]?.fates[number] else {
                fail("no loss", "confirmed message \(number) is gone")
                return
            }
            switch fate {
            case .purged, .dropped: break
            case .refused: fail("no loss", "message \(number) was both refused and confirmed")
            case .deadLettered:
                if !hasLetter(message.stamp) {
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

    /// A message that was moved is where it was or where it went.
    private func check(_ message: UInt64, _ copies: [UInt64]) {
        let group = published[Int(message) - 1].group
        guard !isGone(group), case .settled?? = models[group]?.fates[message] else { return }
        let isThere = copies.contains { copy in
            let target = published[Int(copy) - 1].group
            guard !isGone(target), let fate = models[target]?.fates[copy] else { return isGone(target) }
            if case .refused? = fate { return false } else { return true }
        }
        if !isThere { fail("transactions", "message \(message) was moved, and is in neither queue") }
    }

    /// Whether the queue for dead letters has got a message.
    private func hasLetter(_ stamp: MessageStamp) -> Bool {
        hasLostLetters
            || models.contains { group, model in
                model.takesLetters && (model.fates[stamp.message] != nil || simulation.abandoned.contains(group))
            }
    }
}
