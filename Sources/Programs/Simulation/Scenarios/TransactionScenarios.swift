import AMQP
import Primitives
import QuorumQueue
import Replication
import Topology

/// Interrupts the commit of a transaction that spans several batches.
struct TransactionScenarios {
    static let invariant = "a transaction is whole"

    /// The transaction exceeds `ProposalWindow.bounds`, so its end is not in the log when its first batch is applied.
    private static let messageCount = 100
    private static let messageSize = 120_000

    let script: Script
    private var simulation: Simulation { script.simulation }

    /// Kills the client's node, the leader, or a node that is both, when the queue has applied the first batch.
    func interruptLargeCommits() throws {
        let queue = try ScriptedQueue(script)
        for (isClientAtLeader, killsClient) in [(true, true), (false, false), (false, true)] {
            try script.settle()
            let (leader, others) = try script.roles(in: queue.group)
            let node = isClientAtLeader ? leader : others[0]
            let victim = killsClient ? node : leader
            var model: QueueModel? { simulation.queueChecker.models[queue.group] }
            var isCommitted = false
            let messages = try commit(to: queue, through: node) { isCommitted = true }
            var storedCount: Int { messages.count { model?.outcomes[$0] != nil } }
            try script.wait("the first batch is applied", step: .microseconds(50)) {
                storedCount > 0 || model?.staged.isEmpty == false
            }
            try requireWhole(storedCount)
            let wasStaged = storedCount == 0
            script.kill(victim)
            // Another publisher's message overtakes the transaction.
            try queue.publish(through: others[1])
            try script.wait("the transaction ends", invariant: "liveness") {
                try requireWhole(storedCount)
                return killsClient ? model?.staged.isEmpty == true : isCommitted
            }
            simulation.start(victim)
            try script.settle()
            try requireWhole(storedCount)
            if storedCount == 0 { simulation.coverage.add(.discardedTransaction) }
            if wasStaged && !killsClient { simulation.coverage.add(.resumedTransaction) }
        }
    }

    private func requireWhole(_ storedCount: Int) throws {
        try script.require(
            storedCount == 0 || storedCount == Self.messageCount, invariant: Self.invariant,
            "the queue has stored \(storedCount) of a transaction's \(Self.messageCount) messages")
    }

    /// Sends a transaction and its commit, and returns the numbers of its messages.
    private func commit(to queue: ScriptedQueue, through node: NodeID, done: @escaping () -> Void) throws -> [UInt64] {
        let process = try script.process(node)
        let checker = simulation.queueChecker
        let publisher = checker.newPublisher(of: queue.group)
        let stamps = (0..<Self.messageCount).map { _ in checker.newMessage(publisher, PublishOptions()) }
        var isSent = false
        try script.wait("a client commits", step: .microseconds(50)) {
            process.loop(after: .zero) { [unowned process] in
                guard !isSent, let channel = process.clients.openChannel() else { return }
                isSent = true
                channel.sendRequest(.txSelect(TxSelect()))
                for stamp in stamps {
                    stamp.body(count: Self.messageSize).withUnsafeBytes {
                        channel.publish(BasicPublish(routingKey: queue.record.name), BasicProperties(), $0)
                    }
                }
                channel.sendRequest(.txCommit(TxCommit())) { _ in
                    for stamp in stamps { checker.confirmed(stamp.message) }
                    channel.close(done)
                }
            }
            return isSent
        }
        return stamps.map(\.message)
    }
}
