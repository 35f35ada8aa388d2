import AMQP
import Primitives
import Topology

/// Scenarios in which a client must not notice which event loop serves it.
struct LoopScenarios {
    static let closeInvariant = "closes take effect"

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// Clients of a node without a replica publish, while the queue's first member is up but knows no leader.
    func publishPastCutMember() throws {
        let queue = try ScriptedQueue(script, members: [NodeID(5), NodeID(1), NodeID(4)])
        try queue.publish(through: NodeID(5))
        for other in [NodeID(4), NodeID(5)] { script.cut(NodeID(1), other) }
        try script.sleep(.seconds(2))
        for node in [NodeID(2), NodeID(3)] {
            for _ in 0..<8 {
                let channel = try openChannel(on: node)
                var isConfirmed = false
                channel.process.loop(after: .zero) {
                    queue.publisher(on: channel) { _ in isConfirmed = true }(MessageStamp.size)
                }
                try script.wait(
                    "a client of \(node) gets a confirm", invariant: LastingCuts.invariant, within: .seconds(5)
                ) {
                    isConfirmed
                }
                simulation.coverage.add(.publishPastCutMember)
            }
        }
        simulation.network.healAll()
    }

    /// One connection closes a channel, and another uses its queue as soon as the close is confirmed.
    func followCloses() throws {
        let queue = try ScriptedQueue(script)
        let name = queue.record.name
        let consume = Method.basicConsume(BasicConsume(queue: name, consumerTag: "only", exclusive: true))
        for _ in 0..<10 {
            let (first, second) = (try openChannel(on: simulation.anyNode), try openChannel(on: simulation.anyNode))
            _ = try answer(to: consume, on: first) { $0() }
            let incoming = try answer(to: consume, on: second, after: first.close)
            guard case .basicConsumeOk = incoming else {
                return try script.require(
                    false, invariant: Self.closeInvariant, "an exclusive consumer got \(incoming)")
            }
            var isClosed = false
            second.close { isClosed = true }
            try script.wait("the channel is closed") { isClosed }
        }
        for published in 1...UInt32(20) {
            let node = simulation.anyNode
            let (first, second) = (try openChannel(on: node), try openChannel(on: node))
            let incoming = try answer(to: .queueDeclare(QueueDeclare(queue: name, passive: true)), on: second) { done in
                first.process.loop(after: .zero) {
                    queue.publisher(on: first) { _ in }(MessageStamp.size)
                    first.close(done)
                }
            }
            guard case .queueDeclareOk(let declareOk) = incoming, declareOk.messageCount == published else {
                return try script.require(
                    false, invariant: Self.closeInvariant, "\(incoming) after \(published) messages")
            }
            simulation.coverage.add(.requestAfterClose)
        }
    }

    private func openChannel(on node: NodeID) throws -> SimulatedChannel {
        try script.unwrap(try script.process(node).clients.openConnection()?.openChannel(), "channel on \(node)")
    }

    /// Sends a request when `step` is done, and returns the answer or the channel's error.
    private func answer(
        to request: Method, on channel: SimulatedChannel, after step: (@escaping () -> Void) -> Void
    ) throws -> Method {
        var incoming: Method?
        channel.onMethod = { if case .channelClose = $0.method { incoming = $0.method } }
        step { channel.sendRequest(request) { incoming = $0.method } }
        try script.wait("a request is answered") { incoming != nil }
        return try script.unwrap(incoming, "answer")
    }
}
