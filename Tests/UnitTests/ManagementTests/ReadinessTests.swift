import Foundation
import Management
import ManagementFormat
import Primitives
import Replication
import Testing

/// Status messages about nodes that are running but not ready.
@Suite struct ReadinessTests {
    @Test(arguments: [
        (ServiceBlockingReason.metadataBehind, "the node has not caught up with the cluster's metadata"),
        (.noMetadataLeader, "the node cannot reach a leader for the cluster's metadata"),
        (.notTakenIn, "the cluster has not admitted the node's data directory yet"),
        (.cutOff, "the node cannot reach a majority of the cluster"),
        (
            .refilling(RejoinProgress(queues: 22, whole: 19)),
            "the node lost its data directory and is rejoining: 19 of 22 queues have caught up"
        ),
        (
            .refilling(RejoinProgress(queues: 22, whole: 19, orphans: [GroupID(9), GroupID(12)])),
            "the node lost its data directory and is rejoining: 19 of 22 queues have caught up; 2 had no "
                + "other replica: restore the old directory, or delete them"
        ),
    ])
    func describesWhyANodeIsNotReady(reason: ServiceBlockingReason, sentence: String) {
        #expect("\(NotReadyReason(reason))" == sentence)
    }

    @Test func reasonNamesTheUnreachableNodes() {
        let cutOff = NotReadyReason(.cutOff, unlinked: ["a", "b"], silent: ["c"])
        #expect(
            "\(cutOff)"
                == "the node cannot reach a majority of the cluster (not connected to a, b; no heartbeats from c)")
        #expect("\(NotReadyReason(.cutOff, silent: ["c"]))".hasSuffix(" (no heartbeats from c)"))
    }

    // MARK: Links

    /// A node with links to `others`. Nil means that the node did not respond.
    private func node(_ name: String, running: Bool = true, linkedWith others: [String]?) throws -> NodeStatus {
        var node = NodeStatus(json: ["name": .string(name), "running": .bool(running)])
        node.cluster_links = try others?.map { other in
            let counters = #""recv_bytes":0,"send_bytes":0,"pending_bytes":0,"silence_microseconds":0"#
            return try JSONDecoder().decode(PeerLinkView.self, from: Data(#"{"name":"\#(other)",\#(counters)}"#.utf8))
        }
        return node
    }

    private func missingLinks(_ nodes: NodeStatus...) -> [[String]?] {
        var nodes = nodes
        nodes.markMissingPeerLinks()
        return nodes.map(\.not_linked)
    }

    @Test func reportsMissingPeerLinks() throws {
        let (a, b) = (try node("a", linkedWith: ["b"]), try node("b", linkedWith: ["a"]))
        // A node without any links cannot be queried.
        #expect(try missingLinks(a, b, node("c", linkedWith: nil)) == [["c"], ["c"], ["a", "b"]])
        #expect(try missingLinks(a, b, node("c", running: false, linkedWith: nil)) == [[], [], nil])
        // A link is missing only if a responding node lacks it and the other end does not report it either.
        #expect(try missingLinks(a, node("b", linkedWith: [])) == [[], []])
        #expect(try missingLinks(node("b", linkedWith: nil), node("c", linkedWith: nil)) == [[], []])
    }

    @Test func unresponsiveNodeCountsAsUnlinked() throws {
        var nodes = [try node("a", linkedWith: ["b"]), try node("b", linkedWith: ["a"])]
        for index in nodes.indices { nodes[index].id = UInt16(index + 1) }
        #expect(nodes.unlinkedPeers.isEmpty)
        nodes[1].cluster_links = nil
        #expect(nodes.unlinkedPeers == [NodeID(1): [NodeID(2)], NodeID(2): [NodeID(1)]])
    }

    // MARK: A node's own status

    @Test func decodesStatusFromAnEarlierRelease() throws {
        let text = #"""
            {"name":"a","os_pid":"1","uptime":5,"processors":2,"sockets_used":0,"being_drained":false,
             "product_version":"0.1.0","cluster_links":[]}
            """#
        let ownStatistics = try JSONDecoder().decode(NodeOwnStatistics.self, from: Data(text.utf8))
        #expect(ownStatistics.header.id == nil && ownStatistics.process.uptime == 5)
        #expect(
            ownStatistics.process.not_ready == nil && ownStatistics.process.rejoining == nil
                && ownStatistics.process.set_aside == nil)
    }

    @Test func findsSetAsideDirectories() throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("set-aside-\(UUID())")
        defer { try? FileManager.default.removeItem(at: directory) }
        for name in ["set-aside-10", "set-aside-2", "set-aside-x", "other"] {
            try FileManager.default.createDirectory(
                at: directory.appendingPathComponent(name), withIntermediateDirectories: true)
        }
        let path = directory.path
        #expect(SetAsideData.directories(in: path) == ["\(path)/set-aside-2", "\(path)/set-aside-10"])
        #expect(SetAsideData.directories(in: "\(path)/none").isEmpty)
    }
}
