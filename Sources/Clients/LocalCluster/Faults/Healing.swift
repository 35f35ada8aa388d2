import Glibc
import Primitives

/// Ends the faults of a local cluster, including those whose commands were killed, and prints each step.
package struct Healing {
    private let cluster: Cluster

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// Whether an injected partition or delay is still in effect. The nodes cannot tell it from a real one.
    package var hasNetworkFault: Bool { PacketFilter(cluster).mayHaveRules || !RelayControl(cluster).faults.isEmpty }

    /// - Returns: whether there was a fault.
    @discardableResult
    package func endFaults(isQuiet: Bool = false) throws(LocalFailure) -> Bool {
        var hasHealed = false
        func reportStep(_ line: String) {
            if !hasHealed { cluster.announce(.heal, "heal") }
            if !isQuiet { Output.say(line) }
            hasHealed = true
        }
        for line in try LastingFault.endAll(in: cluster) { reportStep(line) }
        for node in cluster.members where node.disk.isUnpowered {
            try PowerCut([node]).restore()
            reportStep("Node \(node.number) has power again.")
        }
        if cluster.exists, try SyncTime(cluster).end() { reportStep("Ended the delay of the syncs.") }
        for node in cluster.members where node.disk.isMounted {
            if try node.disk.thaw() { reportStep("The disk of node \(node.number) is thawed.") }
            try node.reclaimDisk()
            if try node.disk.removeFillerFile() { reportStep("Freed the disk space of node \(node.number).") }
        }
        let filterRules = try PacketFilter(cluster).removeAll()
        if filterRules > 0 { reportStep("Ended the network partition (removed \(filterRules) packet filter rules).") }
        // Only held faults and filter rules can outlast their cluster.
        guard cluster.exists else { return hasHealed }
        let relay = RelayControl(cluster)
        if try relay.restartIfNeeded() { reportStep("Restarted the relay.") }
        let relayRules = try relay.removeAll()
        if relayRules > 0 { reportStep("Ended the network faults of the relay (removed \(relayRules)).") }
        if try ClientRelayControl(cluster).heal() { reportStep("Ended the faults of the clients' connections.") }
        for node in cluster.members {
            guard let process = node.process, process.isPaused else { continue }
            try node.send(SIGCONT)
            reportStep("Resumed node \(node.number) (pid \(process.id)).")
        }
        return hasHealed
    }

    /// Ends all faults, and with `restarts` starts killed or crashed nodes, unless the whole cluster was shut down.
    ///
    /// - Parameter isQuiet: prints nothing unless something is healed.
    package func run(restarts: Bool, isQuiet: Bool) async throws(LocalFailure) {
        let hasHealed = try endFaults()
        try await cluster.refreshMembership()
        let members = cluster.members
        let downNodes = members.filter { !$0.isRunning }
        let killed = restarts && !members.allSatisfy(\.wasStoppedByCommand) ? downNodes.filter(\.shouldRun) : []
        let stopped = downNodes.filter { node in !killed.contains { $0.number == node.number } }
        // Start all nodes before waiting for any, because each needs a majority to become ready.
        for node in killed { try node.launch() }
        var failures: [(node: ClusterNode, failure: LocalFailure)] = []
        for node in killed {
            guard members.count - stopped.count >= majority(of: members.count) else {
                Output.say(
                    "Restarted node \(node.number), but it cannot become ready until a majority "
                        + "of the nodes is running."
                )
                continue
            }
            do {
                let remark = try await node.waitUntilReady() ?? "it is ready"
                Output.say("Restarted node \(node.number) (pid \(node.processID ?? 0)); \(remark).")
            } catch {
                failures.append((node, error))
            }
        }
        // A node that was removed while it was down exits as soon as it reaches its former peers.
        if !failures.isEmpty { try await cluster.refreshMembership() }
        let hasRestarted = failures.count < killed.count
        failures.removeAll { $0.node.isRemoved }
        if !isQuiet {
            if !hasHealed && !hasRestarted && failures.isEmpty { Output.say("There was nothing to heal.") }
            for node in stopped {
                Output.say("Node \(node.number) is still down. \(Invocation.local("up")) starts it.")
            }
        }
        for earlier in failures.dropLast() { Output.report(earlier.failure) }
        if let last = failures.last { throw last.failure }
    }
}
