import Primitives

/// The compact form of a `QueueMachine` that has no messages, sessions or timeouts.
package final class DormantQueue {
    private let version: UInt32
    private let planted: BugSwitch
    private let appliedIndex: LogIndex
    private let time: WallTime
    private let clockLead: UInt64
    private let rules: QueueRules
    private let rulesIndex: LogIndex
    private let publishers: Publishers
    private let deadLetterNumbers: DeadLetterNumbers
    private let gateways: [QueueMachine.GatewayRecord]
    private let nodes: [QueueMachine.NodeRecord]
    private let hasHadConsumer: Bool
    /// The counters as the only element; empty if all are zero, to save memory.
    private let traffic: [QueueTraffic]

    /// Returns nil if the machine has any state that this form cannot hold.
    package init?(_ machine: QueueMachine) {
        guard machine.isEmpty, machine.sessions.isEmpty, machine.stream == nil, machine.nextTimeout == nil,
            !machine.backlog.ready.hasGroups, machine.settings == QueueSettings()
        else { return nil }
        version = machine.version
        planted = machine.planted
        appliedIndex = machine.appliedIndex
        time = machine.time
        clockLead = machine.clockLead
        rules = machine.rules
        rulesIndex = machine.rulesIndex
        publishers = machine.publishers
        deadLetterNumbers = machine.deadLetterNumbers
        gateways = machine.gateways
        nodes = machine.nodes
        hasHadConsumer = machine.hasHadConsumer
        traffic = machine.traffic == QueueTraffic() ? [] : [machine.traffic]
        // Compare snapshots, so that replicated state added to the machine later cannot be lost silently here.
        guard DormantQueue.snapshot(of: expanded()) == DormantQueue.snapshot(of: machine) else { return nil }
    }

    package var deadLetterGapCount: Int { publishers.deadLetterGapCount }

    /// Returns a machine that behaves like the original, and has the same counters.
    package func expanded() -> QueueMachine {
        var machine = QueueMachine()
        machine.version = version
        machine.planted = planted
        machine.appliedIndex = appliedIndex
        machine.time = time
        machine.clockLead = clockLead
        machine.rules = rules
        machine.rulesIndex = rulesIndex
        machine.publishers = publishers
        machine.deadLetterNumbers = deadLetterNumbers
        machine.gateways = gateways
        machine.nodes = nodes
        machine.hasHadConsumer = hasHadConsumer
        if let savedTraffic = traffic.first { machine.traffic = savedTraffic }
        return machine
    }

    private static func snapshot(of machine: QueueMachine) -> Bytes {
        var writer = ByteWriter(capacity: 256)
        machine.encodeSnapshot(into: &writer)
        return writer.take()
    }
}
