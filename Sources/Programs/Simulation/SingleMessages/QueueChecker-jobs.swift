import Gateway
import Messages
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

// The invariants of job keys, moves and listings that involve more than one queue's log.
extension QueueChecker {
    private func jobProfile(of queue: QueueRecord) -> JobProfile? {
        queue.name.hasPrefix("q") ? plan.profile(of: queue.name).jobs : nil
    }

    /// A model that is rebuilt after the loss of a majority may belong to a queue that is no longer known.
    func prepareForJobs(_ model: inout QueueModel) {
        if let queue = topology.queue(group: model.group), jobProfile(of: queue) == nil { return }
        model.work.isUsed = true
        model.work.jobs.isUsed = true
    }

    func checkJobEvents(of model: QueueModel) {
        for event in model.work.jobs.events {
            switch event {
            case .published(let stamp, let header): checkHeader(header, of: stamp, in: model.group)
            case .displaced(let number): published[Int(number) - 1].orderingKey = nil
            case .reserved(let number, let destination): expectCopy(of: number, in: destination)
            case .moved(let number): checkMove(of: number)
            case .returned(let number):
                if storedCopy(of: number) != nil { fail("moves store once", "message \(number) is in both queues") }
            case .reached(let point): simulation.coverage.add(point)
            }
        }
    }

    /// Checks that a publish carries the key and the rule that its publisher and its queue have asked for.
    private func checkHeader(_ header: JobHeader?, of stamp: MessageStamp, in group: GroupID) {
        guard let queue = topology.queue(group: group), let profile = jobProfile(of: queue)
        else { return }
        let key = stamp.job.flatMap { JobKey(text: $0, of: queue, in: topology) }
        if let header, header.action == .move {
            if header.key != .absent && header.key != key { fail("job keys", "a move to \(queue.name) changed a key") }
            return
        }
        let expected = key.map { JobHeader(key: $0, action: profile.action(for: stamp), cacheTTL: profile.cacheTTL) }
        if header != expected || (header == nil) != (stamp.job == nil) {
            fail("job keys", "\(queue.name) got \(String(describing: header)) for \(stamp.jobHeaders)")
        }
    }

    private func expectCopy(of number: UInt64, in destination: GroupID) {
        let original = published[Int(number) - 1]
        if let copy = original.copy, published[Int(copy) - 1].group == destination { return }
        // With the same stamp, the original's confirm would count for the copy.
        var stamp = original.stamp
        stamp.message = UInt64(published.count) + 1
        published.append(Published(group: destination, stamp: stamp))
        published[Int(number) - 1].copy = stamp.message
    }

    private func storedCopy(of number: UInt64) -> UInt64? {
        published[Int(number) - 1].copy.flatMap {
            models[published[Int($0) - 1].group]?.hasStored($0) == true ? $0 : nil
        }
    }

    /// Checks a message that has left its source. From now on, its destination has to account for it.
    private func checkMove(of number: UInt64) {
        guard let copy = storedCopy(of: number) else {
            return fail("no loss", "message \(number) was moved, and is in neither queue")
        }
        published[Int(copy) - 1].isConfirmed = true
    }

    /// Checks that a page has every selected message that kept its status during the scan, and none that never had it.
    ///
    /// - Parameter since: the number of `JobRecords.statuses` at the request.
    func checkPage(_ page: BrowsedPage, of group: GroupID, _ selection: MessageSelection, since: Int) {
        guard let jobs = models[group]?.work.jobs else { return }
        let states = jobs.statuses[(min(since, jobs.statuses.count) - 1)...]
        func isSelected(_ id: MessageID) -> Bool {
            guard id > selection.after, id <= page.next ?? id, selection.ids?.contains(id) ?? true else { return false }
            return selection.filter == nil || jobs.stamps[id.rawValue]?.keys.last?.value == MessageOperator.tenant
        }
        let ids = page.messages.map(\.id)
        if ids != Set(ids).sorted() { fail("listings", "\(group) lists \(ids), which do not ascend") }
        for message in page.messages {
            if !isSelected(message.id) || !states.contains(where: { $0[message.id.rawValue] == selection.state }) {
                fail("listings", "\(group) lists \(message.id) for \(selection)")
            }
            let stamp = message.envelope.withUnsafeBytes {
                (try? MessageView($0))?.withAMQP091 { MessageStamp($0.body) }
            }
            if stamp != jobs.stamps[message.id.rawValue] { fail("listings", "\(group) alters \(message.id)") }
        }
        let unchangedPositions = (states.first ?? [:]).keys.filter { position in
            states.allSatisfy { $0[position] == selection.state }
        }
        if let id = unchangedPositions.map({ MessageID(rawValue: $0) }).filter({ isSelected($0) && !ids.contains($0) })
            .min()
        {
            fail("listings", "\(group) omits \(id) for \(selection)")
        }
        simulation.coverage.add(.browsedMessage, UInt64(ids.count))
    }

    /// Compares a replica that has been browsed with the model's machine, which never is.
    func checkUnchanged(_ group: GroupID, at process: SimulatedProcess) {
        guard let model = models[group], let machine = process.shard(of: group).queues.machine(of: group),
            machine.appliedIndex == model.applied, machine.stateHash() != model.machine.stateHash()
        else { return }
        fail("equal states", "\(group) of \(process.node) differs at \(model.applied), after it was browsed")
    }
}
