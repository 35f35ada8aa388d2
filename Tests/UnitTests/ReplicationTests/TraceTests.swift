import NodeTypes
import Primitives
import Replication
import Testing
import Topology

/// The steps that a queue's leader records for traced messages.
@Suite struct TraceTests {
    /// Returns the steps recorded for `trace`, each with its entry index and member.
    private func steps(_ nodes: ToyNodes, _ trace: String) -> [Step] {
        nodes[1].tracer.journal.records.filter { $0.trace == trace }.map { Step($0.step, $0.index, $0.member) }
    }

    private struct Step: Hashable {
        var step: TraceStep
        var index: LogIndex?
        var member: NodeID?

        init(_ step: TraceStep, _ index: LogIndex?, _ member: NodeID? = nil) {
            self.step = step
            self.index = index
            self.member = member
        }
    }

    private func cluster() throws -> (ToyNodes, GroupID, ToyClient) {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        let queue = try #require(nodes.declareQueue())
        return (nodes, queue.group, ToyClient(queue, nodes))
    }

    @Test func traceRecordsAppendStorageAndCommit() throws {
        let (nodes, queue, client) = try cluster()
        client.publish("before")
        let last = try #require(nodes[1].replicaState(of: queue)).lastIndex
        nodes[1].trace("behind", in: queue)
        #expect(steps(nodes, "behind").first == Step(.appended, last))
        nodes.cut = [NodeID(3)]
        client.publish("meanwhile")
        nodes[1].trace("cut", in: queue)
        let index = last.next
        #expect(steps(nodes, "cut").contains(Step(.committed, index)))
        #expect(!steps(nodes, "cut").contains(Step(.stored, index, NodeID(3))))
        // A follower does not trace the queue.
        nodes[2].trace("elsewhere", in: queue)
        #expect(nodes[2].tracer.journal.records.isEmpty)
        let stored = [NodeID(1), NodeID(2)].map { Step(.stored, last, $0) }
        #expect(Set(steps(nodes, "behind")).isSuperset(of: stored + [Step(.committed, last)]))
    }

    /// More messages are pending than fit into one entry.
    @Test func traceIsNotAttributedToEarlierEntry() throws {
        let (nodes, queue, client) = try cluster()
        nodes.stalled = Set(ToyNodes.nodes)
        let size = 600_000
        for _ in 0..<ProposalWindow.bounds.upperBound / size + 4 { client.publish(String(repeating: "x", count: size)) }
        nodes[1].trace("last", in: queue)
        #expect(steps(nodes, "last").isEmpty)
        for node in ToyNodes.nodes { nodes.release(node) }
        let last = try #require(nodes[1].replicaState(of: queue)).lastIndex
        #expect(steps(nodes, "last").first == Step(.appended, last))
    }

    @Test func fullJournalEvictsOldestRecords() {
        var journal = TraceJournal()
        for number in 0...TraceJournal.capacity {
            journal.note(TraceRecord(trace: "\(number)", at: .zero, step: .received, vhost: "/"))
        }
        #expect(journal.records.count == TraceJournal.capacity && journal.records.first?.trace == "1")
    }
}
