import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// A change of policies reaches many queues over several ticks.
@Suite struct PolicyPassTests {
    private let nodes = ToyNodes()
    private var queues: [QueueRecord] = []

    init() {
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.nodeIncarnation(NodeID(1), Incarnation(1)), now: nodes.now)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        let placement = QueuePlacement.transient(owner: NodeID(1), incarnation: Incarnation(1), connection: nil)
        queues = (0..<600).compactMap { [nodes] in nodes.declareQueue("q\($0)", placement: placement) }
        nodes.advance(milliseconds: 200)
    }

    private func setPolicy(_ definition: TopologyArguments) {
        let policy = PolicyRecord(kind: .user, vhost: "v", name: "all", pattern: "", definition: definition)
        _ = nodes[1].propose(.putPolicy(policy), now: nodes.now)
        nodes.runUntilIdle()
    }

    private var rules: [QueueRules?] { queues.map { nodes[1].queues.machine(of: $0.group)?.rules } }

    @Test func oneTickConfiguresOnlySomeQueues() {
        let before = rules[0]
        setPolicy(["max-length": .int(1)])
        #expect((1...300).contains(rules.count { $0 != before }))
        nodes.advance(milliseconds: 200)
        #expect(rules.count { $0 != before } == 600)
    }

    @Test func aChangeDuringThePassReachesAllQueues() {
        setPolicy(["max-length": .int(1)])
        let first = rules[0]
        setPolicy(["max-length": .int(2)])
        nodes.advance(milliseconds: 200)
        let last = rules
        #expect(last[0] != first && last.count { $0 == last[0] } == 600)
    }

    @Test func aQueueThatThePassHasNotReachedObeysThePolicy() {
        let client = ToyClient(queues[599], nodes)
        client.publish("a")
        setPolicy(["max-length": .int(1), "overflow": .string("reject-publish")])
        for body in ["b", "c", "d"] { client.publish(body) }
        let earlyClient = ToyClient(queues[0], nodes)
        for body in ["a", "b", "c", "d"] { earlyClient.publish(body) }
        let ready = [0, 599].map { nodes[1].queues.machine(of: queues[$0].group)?.messagesReady ?? 0 }
        #expect(ready[0] == ready[1] && ready[1] < 4)
    }
}
