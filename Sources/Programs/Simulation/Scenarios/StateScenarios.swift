import AMQP
import Gateway
import GatewayHost
import Primitives
import Replication
import Topology

/// Scenarios in which a node cannot serve despite its heartbeats, or can serve although its lease has expired.
struct StateScenarios {
    let script: Script
    private var simulation: Simulation { script.simulation }

    /// A publisher's node stalls, while another node binds a queue with a key that no message has.
    func stallPublisherDuringBinding() throws {
        let queues = [TenantScript.queue("orders"), TenantScript.queue("logins")]
        let exchanges = ["amq.direct", "amq.topic"]
        let bindings = exchanges.map { TenantScript.binding(of: "orders", to: $0, key: "order") }
        let run = try TenantScript(script, declaring: queues + bindings)
        let bindingChannel = try run.connect(to: NodeID(1)).openChannel()
        let connection = try run.connect(to: NodeID(3))
        let (confirming, transactional) = (connection.openChannel(), connection.openChannel())
        try run.sendRequest([.confirmSelect(ConfirmSelect())], on: confirming)
        try run.sendRequest([.txSelect(TxSelect())], on: transactional)
        var (sent, confirmed, pendingCommits): (UInt64, UInt64, Int) = (0, 0, 0)
        confirming.onMethod = { [simulation] incoming in
            guard case .basicAck(let ack) = incoming.method else {
                return simulation.fail(RefusalCheck.invariant, "a publisher got \(incoming.method)")
            }
            confirmed = max(confirmed, ack.deliveryTag)
        }
        transactional.onMethod = { [simulation] in simulation.fail(RefusalCheck.invariant, "a commit got \($0.method)")
        }
        func publish(to exchange: String) {
            for channel in [confirming, transactional] { run.send(to: exchange, key: "order", on: channel) }
            sent += 1
        }
        for exchange in exchanges {
            for stall in [500, 700, 2_000] as [UInt64] {
                try script.settle()
                publish(to: exchange)
                try script.sleep(.seconds(2))
                let end = simulation.now + .milliseconds(stall)
                try script.process(NodeID(3)).pause(for: .milliseconds(stall))
                try run.sendRequest(
                    [TenantScript.binding(of: "logins", to: exchange, key: "login-\(stall)")], on: bindingChannel)
                publish(to: exchange)
                pendingCommits += 1
                transactional.sendRequest(.txCommit(TxCommit())) { _ in pendingCommits -= 1 }
                simulation.advance(to: max(simulation.now, end + .milliseconds(60)))
                run.send(to: exchange, key: "order", on: confirming)
                sent += 1
                try script.wait("the answers come", invariant: WaitScenarios.invariant, within: .milliseconds(140)) {
                    confirmed == sent && pendingCommits == 0
                }
                simulation.coverage.add(.stalledPublisher)
            }
        }
        try run.end()
    }

    /// One of a queue's three nodes is down, and another waits for it to verify its data directory.
    func awaitVerification() throws {
        let queue = try ScriptedQueue(script, members: [NodeID(3), NodeID(4), NodeID(5)])
        try queue.publish(5, through: NodeID(1))
        try script.settle()
        for node in [NodeID(5), NodeID(4)] { script.kill(node) }
        simulation.start(NodeID(4))
        try script.sleep(.seconds(3))
        for process in simulation.processes {
            let (state, leader) = (process.broker.state(of: queue.record), process.broker.knownLeader(of: queue.record))
            try script.require(
                state == .minority && leader == nil, invariant: StatusCheck.invariant,
                "\(process.node) reports the state \(state) and the leader \(String(describing: leader))")
        }
        let gateway = try script.process(NodeID(1)).broker.anyLoop().gateway
        let eligible = gateway.declarer.eligibleNodes(among: simulation.nodes).live
        try script.require(eligible.count == 3, invariant: StatusCheck.invariant, "new replicas go to \(eligible)")
        simulation.coverage.add(.waitingNode)
        script.kill(NodeID(4))
        try script.wait("the leader is forgotten", invariant: StatusCheck.invariant, within: .seconds(2)) {
            try script.process(NodeID(1)).shard.leader(of: queue.group).term == .zero
        }
        for node in [NodeID(4), NodeID(5)] { simulation.start(node) }
        try queue.publish(through: NodeID(1))
    }
}
