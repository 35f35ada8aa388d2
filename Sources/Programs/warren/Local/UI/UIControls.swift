import FaultProbes
import Glibc
import LocalCluster
import ManagementClient
import ManagementFormat

/// Performs the UI's actions with the same mechanisms as `warren chaos`, so that either can undo the other's faults.
///
/// No action waits until a node is ready, because that may take another action.
struct UIControls {
    let cluster: Cluster
    let faults: FaultWatch

    private var relay: RelayControl { RelayControl(cluster) }

    func perform(_ action: UIAction) async throws {
        defer { faults.endAction() }
        switch action {
        case .kill(let node):
            try beginNodeAction("Killed", node)
            try node.kill(isFault: true)
        case .stop(let node):
            try beginNodeAction("Stopped", node)
            try node.stop(isFault: true)
        case .pause(let node):
            try beginNodeAction("Paused", node)
            try node.pause()
        case .resume(let node):
            try beginNodeAction("Resumed", node, isRepair: true)
            try node.send(SIGCONT)
        case .restart(let node):
            let isRunning = node.isRunning
            try PortCheck(cluster).run(for: [node])
            faults.beginAction("\(isRunning ? "Restarted" : "Started") \(node.name)", isRepair: !isRunning)
            if isRunning { try node.stop(isFault: true) }
            try node.launch()
        case .cut(let a, let b): try await prepareCut(of: a, from: b)()
        case .reconnect(let a, let b): try relay.reconnect(NetworkScope(a, peer: b, direction: nil))
        case .isolate(let node, let count): try await isolate(node, publishing: count)
        case .delay(let milliseconds): try await delay(by: milliseconds)
        case .heal:
            faults.beginAction("Healed all faults", isRepair: true)
            try Healing(cluster).endFaults()
            for node in cluster.members { try node.launch() }
        case .load(let isOn):
            if isOn { try LocalLoad(cluster).launch(needsViewer: true) } else { try cluster.load.stop() }
        case .pauseLoad: try LoadControlFiles(cluster).pause()
        }
    }

    private func beginNodeAction(_ verb: String, _ node: ClusterNode, isRepair: Bool = false) throws {
        guard node.isRunning else { throw LocalFailure.failed("\(node.name) is not running") }
        faults.beginAction("\(verb) \(node.name)", isRepair: isRepair)
    }

    private func prepareCut(of node: ClusterNode, from peer: ClusterNode?) async throws -> () throws -> Void {
        let scope = try NetworkScope(node, peer: peer, direction: nil)
        // The relay is there already, unless a command has removed it since the UI started.
        try await relay.insert()
        return {
            faults.beginAction(peer.map { "Cut \(node.name) from \($0.name)" } ?? "Isolated \(node.name)")
            try Partitioner(cluster).cut(scope)
        }
    }

    private func isolate(_ node: ClusterNode, publishing count: Int) async throws {
        let cut = try await prepareCut(of: node, from: nil)
        guard count > 0 else { return try cut() }
        let reading = try? await RaftReadings.read(node).decoded(as: RaftState.self)
        guard reading?.nodes.first?.replica?.role == "leader" else {
            throw LocalFailure.failed("\(node.name) does not lead the queue '\(LocalLoad.queue)'")
        }
        try await CheckedLoad.publishUnconfirmed(
            count, to: LocalLoad.queue, at: LocalLoad.addresses(of: [node])[0], after: cut)
    }

    private func delay(by milliseconds: UInt32) async throws {
        guard milliseconds > 0 else {
            faults.beginAction("Ended the delay", isRepair: true)
            return try relay.endDelays()
        }
        try await relay.insert()
        faults.beginAction("Delayed all connections by \(milliseconds) ms")
        try relay.endDelays()
        try relay.delay(NetworkScope(cluster, isRing: false), by: NetworkCondition(delay: milliseconds))
    }
}
