import ManagementClient
import ManagementFormat
import Testing

/// What the command line says about a cluster during a fault, and which node it asks.
@Suite struct ClusterViewTests {
    private func name(_ number: Int) -> JSON { .string("warren-\(number)@127.0.0.\(number)") }

    /// A node that the queried node can reach. `hears` maps each peer to the microseconds since its last heartbeat.
    private func runningNode(_ number: Int, hears: [Int: Int64] = [:], _ more: [String: JSON] = [:]) -> JSON {
        let links: [JSON] = hears.map { ["name": name($0.key), "silence_microseconds": .integer($0.value)] }
        let members: [String: JSON] = ["name": name(number), "running": true, "cluster_links": .array(links)]
        return .object(members.merging(more) { $1 })
    }

    private func unreachableNode(_ number: Int) -> JSON { ["name": name(number), "running": false] }

    private var isolated: [JSON] {
        [
            runningNode(1, ["not_ready": "no leader", "clock_error": .integer(3_000)]), unreachableNode(2),
            unreachableNode(3),
        ]
    }

    private func queue(on members: [Int], name: String = "q") -> JSON {
        let samples: JSON = [["sample": .integer(1), "timestamp": .integer(0)]]
        return [
            "name": .string(name), "vhost": "/", "type": "quorum", "state": "running", "leader": self.name(members[0]),
            "members": .array(members.map(self.name)), "messages_details": ["samples": samples],
        ]
    }

    private func report(_ nodes: [JSON], _ queues: [JSON] = []) -> ClusterReport {
        ClusterReport(overview: ["node": name(1)], nodes: nodes, queues: queues)
    }

    @Test func anIsolatedNodeDoesNotReportAnOutage() {
        let report = report(isolated, [queue(on: [2, 1, 3])])
        #expect(report.caveat == "warren-1 cannot reach warren-2 or warren-3; they may still be serving.")
        #expect(report.text.hasSuffix("\nUnhealthy: \(report.caveat ?? "")"))
        for claim in ["down", "without a leader", "clock"] { #expect(!report.text.contains(claim)) }
        #expect(report.json["isolated"] == true && report.json["fault_tolerance"] == .null)
    }

    @Test func topReportsThatItsNodeIsIsolated() {
        var view = TopView()
        view.update(TopSample(overview: ["node": name(1)], nodes: isolated, queues: [], time: 1))
        let lines = view.lines(width: 100, height: 50).map(\.text)
        #expect(lines[1].hasPrefix("warren-1 cannot reach") && lines.count { $0.hasPrefix("unreachable") } == 2)
    }

    @Test func nodeReachableFromAnotherNodeIsNotReportedDown() {
        let cut = report([runningNode(1), runningNode(2, hears: [3: 20_000]), unreachableNode(3)])
        #expect(!cut.isHealthy && cut.verdict == "warren-3 is reachable from warren-2 but not from warren-1")
        let paused = report([runningNode(1), runningNode(2, hears: [3: 400_000]), unreachableNode(3)])
        #expect(paused.verdict == "warren-3 is down" && paused.caveat == nil)
    }

    @Test func computesRemainingFaultTolerance() {
        let five = (1...5).map { runningNode($0) }
        #expect(report(five).faultTolerance == 2)
        #expect(report(five, [queue(on: [1, 2, 3])]).faultTolerance == 1)
        #expect(report(five.dropLast() + [unreachableNode(5)], [queue(on: [1, 2, 3])]).faultTolerance == 1)
        #expect(report(five.dropLast() + [unreachableNode(5)], [queue(on: [1, 2, 5])]).faultTolerance == 0)
        #expect(
            report([runningNode(1), runningNode(2), runningNode(3, ["rejoining": ["queues": .integer(2)]])])
                .faultTolerance == 0)
        let cut = [
            runningNode(1), runningNode(2, ["not_linked": [name(3)]]), runningNode(3, ["not_linked": [name(2)]]),
        ]
        #expect(report(cut).faultTolerance == 0 && report(cut).text.contains("\nFault tolerance: none."))
    }

    @Test(arguments: [1, 12, 30]) func fitsInAHundredColumns(nameLength: Int) {
        let nodes = [runningNode(1), runningNode(2, ["not_ready": .string(String(repeating: "word ", count: 60))])]
        let text = report(nodes, [queue(on: [1, 2], name: String(repeating: "q", count: nameLength))]).text
        #expect(text.split(separator: "\n").allSatisfy { $0.count <= 100 })
    }

    // MARK: Choosing a node

    private func client(_ nodes: ScriptedNode...) -> ManagementClient {
        ManagementClient(nodes: nodes.compactMap { NodeAddress("127.0.0.1:\($0.port)") }, user: "u", password: "p")
    }

    @Test func prefersAReadyNode() async throws {
        let unready = try await ScriptedNode(status: 503, body: #"{"reason":"no leader"}"#)
        let ready = try await ScriptedNode(status: 200, body: "[]")
        let client = client(unready, ready)
        #expect(await client.preferMajority() == nil)
        #expect(try await client.get(["queues"]) == [])
        #expect(try await ready.requests.last?.hasPrefix("GET /api/queues ") == true)
        for node in [unready, ready] { try await node.stop() }
    }

    @Test func explainsANodeThatStartedWithoutAMajority() async throws {
        let node = try await ScriptedNode(status: 503, body: #"{"reason":"no metadata"}"#)
        let caveat = await client(node).preferMajority() ?? ""
        #expect(caveat.contains("has not reached a majority") && caveat.hasSuffix("no metadata."))
        try await node.stop()
    }
}
