import Primitives
import Testing
import Topology

/// An `x-recent-history` exchange keeps its last messages in a dedicated queue.
@Suite struct RecentHistoryTests {
    private static let queue = "amq.recent-history.x"

    private static func harness(_ arguments: TopologyArguments = [:], autoDelete: Bool = false) -> Harness {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        for node in UInt16(1)...4 {
            harness.apply(
                .registerNode(
                    NodeRecord(
                        id: NodeID(node), name: "n\(node)", directoryID: DirectoryID(high: 1, low: UInt64(node)),
                        peerAddress: "",
                        clientAddress: "", managementAddress: "")))
        }
        harness.declareExchange("x", .recentHistory, autoDelete: autoDelete, arguments: arguments)
        return harness
    }

    @Test func historyQueueIsCreatedAndDeletedWithItsExchange() throws {
        var harness = RecentHistoryTests.harness(["x-recent-history-length": .int(5)])
        let queue = try #require(harness.topology.queue(RecentHistoryTests.queue, vhost: "/"))
        #expect(queue.isHistory && queue.members.count == 3 && queue.arguments["x-max-length"] == .int(5))
        harness.apply(.deleteQueue(vhost: "/", name: queue.name, expected: nil))
        #expect(harness.route("x", "k") == [])
        harness.declareExchange("x", .recentHistory)
        #expect(harness.topology.queue(queue.name, vhost: "/")?.arguments["x-max-length"] == .int(5))
        let changes = harness.changes(.deleteExchange(vhost: "/", name: "x", ifUnused: false))
        #expect(changes.count == 2 && harness.topology.queues(vhost: "/").isEmpty)
    }

    /// The exchange is auto-deleted when its last binding is removed.
    @Test func autoDeletedExchangeDeletesItsHistoryQueue() {
        var harness = RecentHistoryTests.harness(autoDelete: true)
        harness.declareQueue("q")
        harness.bind("x", .queue("q"))
        #expect(harness.route("x", "k") == ["q"])
        harness.apply(.deleteQueue(vhost: "/", name: "q", expected: nil))
        #expect(harness.topology.exchange("x", vhost: "/") == nil && harness.topology.queues(vhost: "/").isEmpty)
    }

    @Test func policiesDoNotApplyToHistoryQueues() throws {
        var harness = RecentHistoryTests.harness()
        harness.apply(
            .putPolicy(
                PolicyRecord(
                    kind: .user, vhost: "/", name: "p", pattern: "",
                    definition: ["dead-letter-exchange": .string("dead")])))
        let queue = try #require(harness.topology.queue(RecentHistoryTests.queue, vhost: "/"))
        #expect(harness.topology.effectiveArguments(of: queue)["dead-letter-exchange"] == nil)
        #expect(harness.topology.effectiveArguments(of: queue)["max-length"] == .int(20))
    }

    @Test(arguments: [(TopologyValue.int(0), "0"), (.string("5"), "5"), (.int(-1), "-1")])
    func historyLengthMustBeAPositiveInteger(_ length: TopologyValue, _ text: String) {
        let record = ExchangeRecord(
            vhost: "/", name: "x", type: .recentHistory, durable: true, arguments: ["x-recent-history-length": length])
        #expect(
            record.problem == "Invalid argument \(text), 'x-recent-history-length' must be a positive integer")
    }
}
