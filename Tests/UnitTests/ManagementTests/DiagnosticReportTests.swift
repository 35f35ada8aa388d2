import ManagementClient
import ManagementFormat
import Testing

@Suite struct DiagnosticReportTests {
    /// A node that cannot reach its peer.
    private func node(_ name: String, peer: String) async throws -> ScriptedNode {
        try await ScriptedNode(bodies: [
            #"[{"name": "\#(name)", "uptime": 1}, {"name": "\#(peer)"}]"#, #"[{"node": "\#(name)", "events": []}]"#,
            #"[{"node": "\#(name)", "settings": []}]"#, #"{"configuration_faults": [{"reason": "hush"}]}"#,
            #"{"cluster_tags": "hush"}"#, "[]", "[]", "[]", #"{"items": [{"name": "q", "arguments": "hush"}]}"#, "{}",
        ])
    }

    private func report(of nodes: [ScriptedNode]) async -> DiagnosticReport {
        let addresses = nodes.compactMap { NodeAddress("127.0.0.1:\($0.port)") }
        return await DiagnosticReport(ManagementClient(nodes: addresses, user: "guest", password: "guest"))
    }

    @Test func reportsMissingSectionsAndOmitsFreeText() async throws {
        let alone = try await node("a", peer: "b")
        let diagnosticReport = await report(of: [alone])
        #expect(diagnosticReport.failure == nil)
        #expect(diagnosticReport.problems == ["missing for b: status, events, configuration"])
        #expect(JSON.object(diagnosticReport.members).description.firstRange(of: "hush") == nil)
        try await alone.stop()
    }

    @Test func mergesBothSidesOfAPartitionAndQueriesNoFurtherNodes() async throws {
        let nodes = try await [node("a", peer: "b"), node("b", peer: "a"), node("c", peer: "d")]
        let diagnosticReport = await report(of: nodes)
        let unexpectedRequests = try await nodes[2].requests
        #expect(diagnosticReport.problems.isEmpty && unexpectedRequests.isEmpty)
        for node in nodes { try await node.stop() }
    }
}
