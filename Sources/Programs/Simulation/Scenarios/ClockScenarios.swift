import AMQP
import Gateway
import Primitives
import QuorumQueue
import Topology

/// Scenarios in which the nodes' wall clocks are wrong.
struct ClockScenarios {
    static let invariant = "times follow the cluster's clock"
    private static let twoHours: UInt64 = 7_200_000

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// One clock is two hours ahead, then all are, and then all are corrected.
    func setClocksBack() throws {
        let run = try TenantScript(script, declaring: [TenantScript.queue("jobs")])
        try setClocks(of: simulation.nodes, ahead: 0)
        try setClocks(of: [NodeID(2)], ahead: Self.twoHours)
        let due = simulation.clocks.wall(of: NodeID(1)).milliseconds + 5_000
        try run.publish(1, through: NodeID(2)) {
            run.send(to: "", key: "jobs", headers: ["x-opt-delivery-time": .int64(Int64(due))], on: $1)
        }
        try script.require(try run.count("jobs") == 0, invariant: Self.invariant, "a scheduled message came early")
        try setClocks(of: simulation.nodes, ahead: Self.twoHours)
        try run.publish(1, through: simulation.anyNode) { run.send(to: "", key: "jobs", on: $1) }
        try setClocks(of: simulation.nodes, ahead: 0)
        let (queue, process) = (try script.unwrap(run.tenant.queue("jobs"), "queue"), try script.process(NodeID(3)))
        let end = WallTime(milliseconds: process.wall.milliseconds + 3_000)
        var isConfirmed = false
        process.loop(after: .zero) { [unowned process] in
            try? QueuePauser(process.broker.loop).pause(queue, until: end, user: "", while: { true }) {
                isConfirmed = $0
            }
        }
        try script.wait("the pause is confirmed") { isConfirmed }
        try script.sleep(.seconds(2))
        try script.require(
            try run.machine("jobs").pausedUntil != nil, invariant: Self.invariant, "the pause is ignored")
        try script.wait("the pause ends", invariant: Self.invariant, within: .seconds(2)) {
            try run.machine("jobs").pausedUntil == nil
        }
        simulation.coverage.add(.clockJump)
        try run.end()
    }

    private func setClocks(of nodes: [NodeID], ahead milliseconds: UInt64) throws {
        for node in nodes { simulation.clocks.skew(node, to: WallClocks.slowness + milliseconds) }
        try script.sleep(.seconds(1))
    }
}
