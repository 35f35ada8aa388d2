import Foundation
import ManagementClient
import ManagementFormat
import Testing

@Suite struct ClientTests {
    @Test(arguments: [
        ("http://127.0.0.1:15672", "127.0.0.1:15672"), ("HTTP://host:1/", "host:1"), ("host", "host:15672"),
        ("host:80", "host:80"), ("http://[::1]:5", "[::1]:5"), ("[::1]", "[::1]:15672"),
        ("https://host", "host:15671"), ("HTTPS://host:1", "host:1"),
    ])
    func readsAddresses(text: String, authority: String) { #expect(NodeAddress(text)?.authority == authority) }

    @Test(arguments: [
        "", "http://", "https://", "host:", "host:0", "host:65536", "host:http", "::1", "[::1", "host/path", "a b",
        ":80", "ftp://host",
    ])
    func refusesInvalidAddresses(text: String) { #expect(NodeAddress(text) == nil) }

    @Test func distinguishesHTTPSFromHTTP() {
        #expect(["https://h", "http://h", "h"].map { NodeAddress($0)?.isEncrypted } == [true, false, false])
        #expect(NodeAddress("https://h")?.description == "https://h:15671")
    }

    @Test func parsesAddressLists() {
        #expect(NodeAddress.list("a,b:2")?.map(\.authority) == ["a:15672", "b:2"])
        #expect(NodeAddress.list("a,") == nil)
        #expect(NodeAddress.list("") == nil)
    }

    @Test func alignsTables() {
        var table = TextTable(["name", "n"])
        table.append(["a", "1"])
        table.append(["länger", ""])
        table.append(["two\nlines", "22"])
        #expect(table.text == "name       n\na          1\nlänger\ntwo lines  22")
    }

    @Test func listsObjectFieldsAsColumns() {
        let objects: [JSON] = [["name": "a", "durable": true, "arguments": ["x": .integer(1)]], ["name": "b"]]
        #expect(
            ObjectListing.table(objects, ["name", "durable", "arguments"])
                == "name  durable  arguments\na     true     {\"x\":1}\nb")
        #expect(JSON(text: "{\"a\": [1]}") == ["a": [.integer(1)]] && JSON(text: "{a}") == nil)
    }

    // MARK: Status

    private func report(nodes: [(String, Bool)], queues: [(String, String, String?)]) -> ClusterReport {
        ClusterReport(
            overview: ["cluster_name": "local", "node": "a"],
            nodes: nodes.map { ["name": .string($0.0), "running": .bool($0.1)] },
            queues: queues.map { name, type, leader in
                [
                    "name": .string(name), "type": .string(type), "leader": leader.map { .string($0) } ?? .null,
                    "auto_delete": .bool(name == "t"),
                ]
            })
    }

    @Test func isHealthyWhenAllNodesAreUpAndAllQueuesHaveLeaders() {
        let healthy = report(nodes: [("a", true), ("b", true)], queues: [("q", "quorum", "b"), ("t", "classic", nil)])
        #expect(healthy.isHealthy)
        #expect(healthy.verdict == "2 nodes are up and every queue has a leader")
        #expect(report(nodes: [("a", true)], queues: []).isHealthy)
        #expect(!report(nodes: [], queues: []).isHealthy)
    }

    @Test func verdictNamesDownNodesAndLeaderlessQueues() {
        let down = report(nodes: [("a", true), ("b", false)], queues: [("p", "quorum", "a")])
        #expect(!down.isHealthy && down.verdict == "b is down")
        // A queue whose leader is on a down node counts as leaderless.
        let staleReport = report(
            nodes: [("a", true), ("b", false)], queues: [("p", "quorum", "b"), ("q", "classic", nil)])
        #expect(!staleReport.isHealthy && staleReport.verdict == "b is down; 2 without a leader: p, q")
    }

    @Test func verdictReportsDrainedNodes() {
        func report(drained: [Bool]) -> ClusterReport {
            ClusterReport(
                overview: [:],
                nodes: drained.enumerated().map { index, isDrained in
                    ["name": .string("\(index)"), "running": true, "being_drained": .bool(isDrained)]
                }, queues: [])
        }
        let one = report(drained: [false, true])
        #expect(one.isHealthy && one.verdict == "2 nodes are up (1 is drained) and there are no queues")
        let all = report(drained: [true, true])
        #expect(!all.isHealthy && all.verdict == "every node is drained")
    }

    /// A running node is not necessarily healthy: it may lack peer links or replicas.
    @Test func disconnectedOrRejoiningNodeMakesTheClusterUnhealthy() {
        func report(_ nodes: JSON...) -> ClusterReport { ClusterReport(overview: [:], nodes: nodes, queues: []) }
        /// The `state` column of the node table, whose cells are separated by at least two spaces.
        func states(_ report: ClusterReport) -> [String] {
            report.nodeTable.split(separator: "\n").dropFirst().map { line in
                let cells = line.split(separator: "  ")
                return cells.count > 1 ? cells[1].trimmingCharacters(in: .whitespaces) : ""
            }
        }
        let unlinkedReport = report(
            ["name": "warren-1", "running": true, "not_linked": []],
            ["name": "warren-2", "running": true, "not_linked": ["warren-3"]],
            ["name": "warren-3", "running": true, "not_linked": ["warren-2"]])
        #expect(!unlinkedReport.isHealthy && unlinkedReport.verdict == "warren-2 and warren-3 are not connected")
        #expect(states(unlinkedReport) == ["up", "link down", "link down"])
        let rejoiningReport = report(
            ["name": "warren-1", "running": true],
            [
                "name": "warren-2", "running": true, "not_ready": "it rejoins",
                "rejoining": ["queues": .integer(22), "whole": .integer(19)],
            ])
        #expect(!rejoiningReport.isHealthy && rejoiningReport.verdict == "warren-2 is not ready")
        #expect(rejoiningReport.text.contains("\nwarren-2 is not ready: it rejoins.\n"))
        #expect(states(rejoiningReport) == ["up", "rejoining 19/22"])
        #expect(states(report(["name": "warren-1", "running": true, "not_ready": "why"])) == ["not ready"])
    }

    /// A set-aside data directory is not a fault, but the operator must delete it eventually.
    @Test func reportsSetAsideDataDirectories() {
        let report = ClusterReport(
            overview: [:],
            nodes: [
                ["name": "a", "running": true, "set_aside": ["/data/set-aside-1"]], ["name": "b", "running": true],
            ],
            queues: [])
        #expect(report.isHealthy)
        #expect(report.text.contains("\na moved its former data to /data/set-aside-1."))
    }

    @Test func showsAlarms() {
        let report = ClusterReport(
            overview: [:],
            nodes: [
                ["name": "a", "running": true, "mem_alarm": true, "disk_free_alarm": true],
                ["name": "b", "running": true, "mem_alarm": false, "disk_free_alarm": false],
            ], queues: [])
        let lines = report.nodeTable.split(separator: "\n")
        #expect(lines[0].hasSuffix("alarms") && lines[1].hasSuffix("memory, disk"))
        #expect(!lines[2].contains("memory") && report.isHealthy)
        #expect(
            report.text.hasSuffix(
                "\nWarning: 2 nodes are up and there are no queues; memory alarm on a; disk alarm on a."))
    }

    @Test func rendersTheReportAsTextAndJSON() throws {
        let report = report(nodes: [("a", true)], queues: [("q", "quorum", "a")])
        #expect(report.text.hasPrefix("Cluster local, as seen by a\n\nnode"))
        #expect(report.text.hasSuffix("\nHealthy: 1 node is up and every queue has a leader."))
        let text = report.json.description
        let json = try JSONDecoder().decode(JSON.self, from: Data(text.utf8))
        #expect(json["healthy"]?.bool == true && json["queues"]?.array?.count == 1)
    }

    // MARK: Recovery

    private func row(_ name: String, _ vhost: String, after milliseconds: Int64?) -> JSON {
        var row: [String: JSON] = [
            "name": .string(name), "vhost": .string(vhost), "entries": .integer(3), "entry_bytes": .integer(300),
            "snapshot_index": .integer(9),
            "snapshot_bytes": .integer(50), "replayed": .integer(3), "missing": .integer(0), "damaged": .integer(0),
            "repaired": .integer(0),
            "caught_up": .bool(milliseconds != nil),
        ]
        if let milliseconds {
            row["caught_up_milliseconds"] = .integer(milliseconds)
            row["leader"] = "b"
        }
        return .object(row)
    }

    @Test func showsStartUpRecoveryProgress() throws {
        let store: JSON = [
            "segments": .integer(3), "sealed_segments": .integer(2), "bytes_read": .integer(4_096), "clean_stop": false,
        ]
        let listing = RecoveryListing([
            "node": "a", "incarnation": .integer(4), "open_milliseconds": .integer(12), "store": store,
            "metadata": row("", "", after: 1),
            "queues": [row("q", "/", after: 20), row("p", "/", after: nil)],
        ])
        let lines = listing.text.split(separator: "\n")
        #expect(lines[0] == "a, start 4, after a crash")
        #expect(lines[1].hasPrefix("store   opened in 12 ms: 3 segments, 2 of them sealed"))
        #expect(lines[5].hasPrefix("(metadata)") && lines[6].hasPrefix("q ") && lines[6].hasSuffix("20 ms      b"))
        #expect(lines[7].hasSuffix("not yet"))
        #expect(!listing.isCaughtUp && listing.verdict == "1 still catching up: p")
        #expect(lines.last == "1 still catching up: p")
        let completeListing = RecoveryListing(["node": "a", "queues": [row("q", "/", after: 20)]])
        #expect(completeListing.isCaughtUp && completeListing.verdict == "everything found is applied")
    }
}
