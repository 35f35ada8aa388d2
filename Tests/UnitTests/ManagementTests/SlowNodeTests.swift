import ManagementClient
import ManagementFormat
import Testing

/// Nodes that accept a connection and do not answer.
@Suite struct SlowNodeTests {
    /// Runs `body` with a client of a node that never answers and one that has these answers.
    private func withNodes(
        status: Int = 200, _ bodies: [String], silenceLimit: Duration = .seconds(60),
        _ body: (ManagementClient, _ silent: ScriptedNode, _ other: ScriptedNode) async throws -> Void
    ) async throws {
        let silent = try await ScriptedNode(bodies: [])
        let other = try await ScriptedNode(status: status, bodies: bodies)
        let addresses = try #require(NodeAddress.list("127.0.0.1:\(silent.port),127.0.0.1:\(other.port)"))
        let client = ManagementClient(nodes: addresses, user: "guest", password: "guest", silenceLimit: silenceLimit)
        let result: Result<Void, any Error>
        do { result = .success(try await body(client, silent, other)) } catch { result = .failure(error) }
        try await silent.stop()
        try await other.stop()
        try result.get()
    }

    @Test func readRequestIsAlsoSentToTheNextNode() async throws {
        try await withNodes(["[]"]) { (client, silent, other) async throws in
            #expect(try await client.get(["queues"]) == [])
            #expect(try await client.get(["nodes"]) == [])
            #expect(try await silent.requests.count == 1)
            #expect(try await other.requests.count == 2)
        }
    }

    @Test func nonIdempotentRequestIsNotRetriedOnAnotherNode() async throws {
        try await withNodes(["{}"], silenceLimit: .milliseconds(50)) { (client, silent, other) async throws in
            let error = await #expect(throws: ManagementFailure.self) {
                try await client.post(["maintenance", "drain"], isOnce: true)
            }
            #expect(
                error?.description
                    == "no node answers: http://127.0.0.1:\(silent.port) accepted and has not answered for 0.05 s")
            #expect(try await other.requests.isEmpty)
        }
    }

    @Test func retriedDeleteTreats404AsSuccess() async throws {
        let answer = #"{"error":"Object Not Found","reason":"there is no queue 'q'"}"#
        try await withNodes(status: 404, [answer], silenceLimit: .milliseconds(50)) {
            (client, _, other) async throws in
            try await client.delete(["queues", "/", "q"])
            // This request goes to one node only, so its 404 is an error.
            await #expect(throws: ManagementFailure.self) { try await client.delete(["queues", "/", "q"]) }
            #expect(try await other.requests.count == 2)
        }
    }

    // MARK: Pages

    private func page(_ items: String, _ number: Int, of pages: Int, total: Int) -> String {
        #"{"items":[\#(items)],"page":\#(number),"page_count":\#(pages),"total_count":\#(total)}"#
    }

    private func list(_ bodies: [String]) async throws -> (items: [JSON], requests: Int) {
        let node = try await ScriptedNode(bodies: bodies)
        let addresses = try #require(NodeAddress.list("127.0.0.1:\(node.port)"))
        let client = ManagementClient(nodes: addresses, user: "guest", password: "guest")
        let items = try await client.list(["queues"])
        let requests = try await node.requests
        #expect(requests.first?.hasPrefix("GET /api/queues?page=1&page_size=500 ") == true)
        try await node.stop()
        return (items, requests.count)
    }

    @Test func longListsAreReadInPages() async throws {
        #expect(
            try await list([page(#""a","b""#, 1, of: 2, total: 3), page(#""c""#, 2, of: 2, total: 3)]) == (
                ["a", "b", "c"], 2
            ))
        #expect(try await list([page("", 1, of: 0, total: 0)]) == ([], 1))
        // A server without pagination.
        #expect(try await list([#"["a","b"]"#]) == (["a", "b"], 1))
    }

    @Test func listThatChangesDuringPagingIsReadAgain() async throws {
        let (first, second) = (page(#""a","b""#, 1, of: 2, total: 3), page(#""d""#, 2, of: 2, total: 2))
        let now = page(#""b","c""#, 1, of: 1, total: 2)
        #expect(try await list([first, second, now]) == (["b", "c"], 3))
        // After three attempts, the client requests the list without pagination.
        #expect(try await list([first, second, first, second, first, second, #"["b","c"]"#]) == (["b", "c"], 7))
    }
}
