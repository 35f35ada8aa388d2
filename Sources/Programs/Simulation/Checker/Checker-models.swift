import Primitives
import QuorumQueue
import Topology

extension Checker {
    /// Applies a committed entry of a queue or a stream to its model.
    func apply(_ entry: Entry) {
        let group = entry.group
        if simulation.shovels?.checker.apply(entry) == true { return }
        if simulation.streams?.checker.apply(entry) == true { return }
        if simulation.mqtt?.model.apply(entry) == true { return }
        if simulation.applications?.tenant.apply(entry) == true { return }
        var model =
            models.removeValue(forKey: group)
            ?? QueueModel(group, takesLetters: QueueProfile.takesLetters(topology.queue(group: group)?.name))
        let takesLetters = model.takesLetters
        if takesLetters { deadLetters.targets.insert(group) }
        model.machine.planted.activeBug =
            simulation.plant == .lookaheadForgotten ? .forgetsLookahead : simulation.plant?.workQueueBug
        if simulation.options.hasSingleMessages && model.applied == .zero { prepareForJobs(&model) }
        takeovers.check(entry, model, in: simulation)
        model.apply(entry) { message($0, in: group, takesLetters: takesLetters) }
        if entry.index.rawValue % 256 == 0 { model.compareAll() }
        simulation.trace.log(
            "\(group), \(topology.queue(group: group)?.name ?? "deleted"), \(entry.index): \(entry.commands)")
        if let fault = model.fault { fail(fault.invariant, fault.detail) }
        if let loss = deadLetters.check(model, in: topology) { fail("no loss", loss) }
        if let duplicate = deadLetters.findDuplicate(model) { fail("dead letters arrive once", duplicate) }
        if simulation.options.hasWorkQueues { checkKeys(&model) }
        checkJobEvents(of: model)
        checkType(model, of: group)
        if entry.header.timestamp > simulation.clocks.latestTime {
            let lead = entry.header.timestamp.milliseconds - simulation.clocks.latestTime.milliseconds
            fail("the cluster's time", "\(entry.index) of \(group) is \(lead) ms ahead of all clocks but one")
        }
        models[group] = model
    }
}
