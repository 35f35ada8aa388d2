import Foundation
package import ManagementFormat
import NIOCore
import NIOHTTP1
import NIOPosix
import Networking
import Primitives
package import StreamLog

package enum ManagementFailure: Error, CustomStringConvertible {
    /// No node answered. There is one reason for each node.
    case unreachable([String])
    /// The user name or password is wrong, or the user has no management tag.
    case unauthorized(NodeAddress)
    /// The node responded with a status other than 2xx.
    case refused(status: Int, reason: String)
    case malformed(String)

    package var description: String {
        switch self {
        case .unreachable(let reasons): "no node answers: " + reasons.joined(separator: "; ")
        case .unauthorized(let node): "\(node) refuses user or password"
        case .refused(let status, ""): "refused with HTTP status \(status)"
        case .refused(_, let reason) where reason.hasPrefix("Validation failed\n"):
            reason.split(separator: "\n").joined(separator: ": ")
        case .refused(_, let reason): reason
        case .malformed(let what): "unexpected answer: \(what)"
        }
    }
}

/// A client of the management API. It uses the first node that answers, and stays with that node.
package actor ManagementClient {
    private var nodes: [NodeAddress]
    /// The user name; empty with a token.
    package nonisolated let user: String
    private let authorization: String
    private let trust: ServerTrust
    /// Created when the first HTTPS node is used.
    private var tls: TLSClient?
    /// One thread for all clients of the process.
    private static let loop: any EventLoop = MultiThreadedEventLoopGroup(numberOfThreads: 1).next()

    /// The default response timeout. It is long, because a node may be busy and an import makes thousands of changes.
    package static let silenceLimit = Duration.seconds(600)
    private let silenceLimit: Duration
    private let onSilence: (@Sendable ([NodeAddress]) -> Void)?

    private enum Effect {
        case none, change
        /// An import, whose duration grows with its size.
        case definitions
        /// A non-idempotent request, which must reach only one node.
        case nonIdempotent

        /// How long to wait before also asking the next node. A change may have to wait for an election.
        var hedgeDelay: Duration? {
            switch self {
            case .none: .seconds(1)
            case .change: .seconds(10)
            case .definitions: ManagementClient.silenceLimit
            case .nonIdempotent: nil
            }
        }
    }

    /// - Parameters:
    ///   - nodes: in the order in which they are tried; not empty.
    ///   - token: sent instead of the user and the password.
    ///   - trust: the server certificates to accept for HTTPS.
    ///   - silenceLimit: how long a node may be silent after accepting the connection.
    ///   - onSilence: called with the nodes that have accepted but not answered for some seconds.
    package init(
        nodes: [NodeAddress], user: String, password: String, token: String? = nil, trust: ServerTrust = .system,
        silenceLimit: Duration = ManagementClient.silenceLimit, onSilence: (@Sendable ([NodeAddress]) -> Void)? = nil
    ) {
        self.nodes = nodes
        self.user = token == nil ? user : ""
        self.trust = trust
        self.silenceLimit = silenceLimit
        self.onSilence = onSilence
        authorization =
            token.map { "Bearer " + $0 } ?? "Basic " + Data("\(user):\(password)".utf8).base64EncodedString()
    }

    private init(
        _ node: NodeAddress, _ user: String, _ authorization: String, _ trust: ServerTrust, silenceLimit: Duration
    ) {
        nodes = [node]
        self.user = user
        self.authorization = authorization
        self.trust = trust
        self.silenceLimit = silenceLimit
        onSilence = nil
    }

    /// - Parameter query: percent-encoded, without the question mark; empty for none.
    package func get(_ path: [String], query: String = "") async throws(ManagementFailure) -> JSON {
        try await ManagementClient.decode(getData(path, query: query))
    }

    /// Returns nil if the path does not exist.
    package func getIfPresent(_ path: [String]) async throws(ManagementFailure) -> JSON? {
        do {
            return try await get(path)
        } catch .refused(let status, _) where status == 404 || status == 405 {
            return nil
        }
    }

    package func getData(_ path: [String], query: String = "") async throws(ManagementFailure) -> [UInt8] {
        try await sendRequest(.GET, path, query: query, .none)
    }

    package func metrics() async throws(ManagementFailure) -> String {
        let exchange = HTTPExchange(
            method: .GET, path: "/metrics", headers: ["authorization": authorization], body: ByteBuffer())
        return String(decoding: try await run(exchange, .none), as: UTF8.self)
    }

    /// Returns the first node that serves Warren's console. No login is sent, because any program may listen there.
    package static func firstWarren(among nodes: [NodeAddress], within limit: Duration) async -> NodeAddress? {
        await withTaskGroup(of: NodeAddress?.self) { group in
            defer { group.cancelAll() }
            for node in nodes {
                group.addTask {
                    let client = ManagementClient(node, "", "", .system, silenceLimit: limit)
                    let exchange = HTTPExchange(method: .GET, path: "/", headers: [:], body: ByteBuffer())
                    let page = (try? await client.run(exchange, .none)) ?? []
                    // Every release has this title.
                    return String(decoding: page, as: UTF8.self).contains("<title>Warren</title>") ? node : nil
                }
            }
            for await case let node? in group { return node }
            return nil
        }
    }

    /// Reads a list in pages, so that the node can do other work in between.
    package func list(_ path: [String]) async throws(ManagementFailure) -> [JSON] {
        for _ in 0..<3 {
            if let items = try await pages(of: path) { return items }
        }
        // The list keeps changing, so read a consistent snapshot in one request.
        return try await get(path).array ?? []
    }

    /// Returns nil if the list changed between requests, because an item may then have moved to another page.
    private func pages(of path: [String]) async throws(ManagementFailure) -> [JSON]? {
        var items: [JSON] = []
        var count: JSON?
        var number: Int64 = 1
        while true {
            let page: JSON
            do {
                page = try await get(path, query: "page=\(number)&page_size=\(ManagementClient.pageSize)")
            } catch .refused(status: 400, _) where number > 1 {
                // There is no such page any more.
                return nil
            }
            if let all = page.array { return all }
            guard count == nil || page["total_count"] == count else { return nil }
            count = page["total_count"]
            items += page["items"]?.array ?? []
            guard try number < page.required("page_count") else { return items }
            number += 1
        }
    }

    /// The API's maximum.
    private static let pageSize = 500

    package func put(_ path: [String], _ body: JSON, query: String = "") async throws(ManagementFailure) {
        _ = try await sendRequest(.PUT, path, query: query, body: "\(body)", .change)
    }

    /// - Parameter isOnce: do not retry on another node if the request may have been executed.
    /// - Returns: the response, or null if it is empty.
    @discardableResult
    package func post(
        _ path: [String], _ body: JSON = [:], query: String = "", isOnce: Bool = false
    ) async throws(ManagementFailure) -> JSON {
        let answer = try await sendRequest(
            .POST, path, query: query, body: "\(body)", isOnce ? .nonIdempotent : .change)
        return answer.isEmpty ? .null : try ManagementClient.decode(answer)
    }

    package func delete(_ path: [String], _ body: JSON, query: String) async throws(ManagementFailure) {
        _ = try await sendRequest(.DELETE, path, query: query, body: "\(body)", .change)
    }

    package func delete(_ path: [String], _ body: JSON? = nil) async throws(ManagementFailure) {
        _ = try await sendRequest(.DELETE, path, body: body.map { "\($0)" } ?? "", .change)
    }

    /// Sends a request that may take a few seconds, and that a second node may execute again.
    func sendIdempotent(
        _ method: HTTPMethod, _ path: [String], query: String = "", body: [UInt8] = []
    ) async throws(ManagementFailure) -> JSON {
        let exchange = HTTPExchange(
            method: method, path: try ManagementClient.path(path, query: query),
            headers: ["authorization": authorization], body: ByteBuffer(bytes: body))
        return try await ManagementClient.decode(run(exchange, .change))
    }

    /// The definitions of a cluster, or of one virtual host.
    ///
    /// - Parameter isCurrent: makes a node respond with 503 unless it can confirm that its metadata is up to date.
    package func definitions(of vhost: String?, isCurrent: Bool = false) async throws(ManagementFailure) -> JSON {
        let path = ["definitions"] + [vhost].compactMap { $0 }
        let query = isCurrent ? Queries.current : ""
        return try await ManagementClient.decode(sendRequest(.GET, path, query: query, .change))
    }

    /// The nodes, in the order in which they are asked.
    package var addresses: [NodeAddress] { nodes }

    /// Asks this node first from now on. The nodes before it move to the end, because they may recover.
    func prefer(_ node: NodeAddress) {
        if let index = nodes.firstIndex(of: node) { nodes = Array(nodes[index...] + nodes[..<index]) }
    }

    /// Reads a path from one particular node, without changing which node is asked first.
    func get(_ path: [String], at node: NodeAddress, within limit: Duration) async throws(ManagementFailure) -> JSON {
        let exchange = HTTPExchange(
            method: .GET, path: try ManagementClient.path(path), headers: ["authorization": authorization],
            body: ByteBuffer())
        switch await hedgedRequest(exchange, silenceLimit: min(limit, silenceLimit)).run([node]) {
        case .failed(let reasons): throw .unreachable(reasons)
        case .answered(_, let answer, _):
            return try ManagementClient.decode(ManagementClient.content(of: answer, from: node, to: exchange))
        }
    }

    func preferNextNode() { nodes = Array(nodes.dropFirst() + nodes.prefix(1)) }

    /// Returns a single-node client for each node. `limit` can only shorten the response timeout.
    func clients(silenceLimit limit: Duration) -> [ManagementClient] {
        nodes.map { ManagementClient($0, user, authorization, trust, silenceLimit: min(limit, silenceLimit)) }
    }

    /// Imports definitions into the cluster or one virtual host.
    ///
    /// - Parameter skipsUnsupported: whether to skip unsupported items and import the rest.
    @discardableResult
    package func importDefinitions(
        _ definitions: [UInt8], into vhost: String?, skipsUnsupported: Bool = false
    ) async throws(ManagementFailure) -> DefinitionsReport {
        let exchange = HTTPExchange(
            method: .POST,
            path: try ManagementClient.path(
                ["definitions"] + [vhost].compactMap { $0 }, query: "\(Queries.skipUnsupported)=\(skipsUnsupported)"),
            headers: ["authorization": authorization], body: ByteBuffer(bytes: definitions))
        let answer = try await run(exchange, .definitions)
        // RabbitMQ returns an empty body.
        return try (answer.isEmpty ? .null : ManagementClient.decode(answer)).decoded()
    }

    /// Returns a client for the single node at `host:port`, with this client's URL scheme. `limit` can only shorten the
    /// response timeout.
    package func client(for address: String, silenceLimit limit: Duration) -> ManagementClient? {
        let scheme = nodes.first?.isEncrypted ?? false ? "https" : "http"
        return NodeAddress("\(scheme)://\(address)").map {
            ManagementClient($0, user, authorization, trust, silenceLimit: min(limit, silenceLimit))
        }
    }

    /// Reads a part of a queue's backup image; see `Backups`.
    func image(_ path: [String], from position: UInt64) async throws(ManagementFailure) -> [UInt8] {
        try await sendRequest(.GET, path, query: "from=\(position)", .change)
    }

    /// Reads a part of a stream; see `StreamBackupRoutes`.
    package func chunks(of stream: [String], from offset: UInt64?) async throws(ManagementFailure) -> [UInt8] {
        try await sendRequest(
            .GET, stream + ["chunks"], query: offset.map { "from=\($0)&skip_lost=true" } ?? "", .change)
    }

    /// Sends a part to a stream or a history; see `StreamBackupRoutes`.
    package func send(_ part: StreamBackupPart, to path: [String], query: String = "") async throws(ManagementFailure) {
        _ = try await restore(part.encoded.withUnsafeBytes { ByteBuffer(bytes: $0) }, to: path, query: query)
    }

    /// Reads a page of an MQTT store; see `MQTTBackupRoutes`. The first page has an empty cursor.
    func mqttBackupPage(of vhost: String, from cursor: String) async throws(ManagementFailure) -> [UInt8] {
        let query = cursor.isEmpty ? "" : "from=\(cursor.percentEncoded)"
        return try await sendRequest(.GET, ["warren", "mqtt", vhost, "backup"], query: query, .change)
    }

    /// Sends a part of a backup to a queue, a stream or an MQTT store.
    func restore(
        _ messages: ByteBuffer, to path: [String], query: String = ""
    ) async throws(ManagementFailure) -> JSON {
        let exchange = HTTPExchange(
            method: .POST, path: try ManagementClient.path(path, query: query),
            headers: ["authorization": authorization], body: messages, contentType: "application/octet-stream")
        return try await ManagementClient.decode(run(exchange, .change))
    }

    /// Runs a health check, and returns the reason if it fails.
    package func check(_ path: [String]) async throws(ManagementFailure) -> (isOk: Bool, reason: String) {
        do {
            _ = try await sendRequest(.GET, ["health", "checks"] + path, .none)
            return (true, "")
        } catch .refused(503, let reason) {
            return (false, reason)
        }
    }

    /// - Parameters:
    ///   - query: the condition, such as `if-unused=true`; as for `get`.
    ///   - isOnce: as for `post`.
    /// - Returns: the response, or null if it is empty.
    @discardableResult
    package func delete(_ path: [String], query: String, isOnce: Bool = false) async throws(ManagementFailure) -> JSON {
        let answer = try await sendRequest(.DELETE, path, query: query, isOnce ? .nonIdempotent : .change)
        return answer.isEmpty ? .null : try ManagementClient.decode(answer)
    }

    /// The ports on which the queried node should listen, in ascending order.
    package func listenerPorts() async throws(ManagementFailure) -> [Int] {
        let overview = try await overview()
        return Set((overview.listeners ?? []).filter { $0.node == overview.node ?? "" }.map(\.port)).sorted()
    }

    package func overview() async throws(ManagementFailure) -> ClusterOverview {
        ClusterOverview(json: try await get(["overview"]))
    }

    package func listNodes() async throws(ManagementFailure) -> [NodeStatus] {
        (try await get(["nodes"]).array ?? []).map(NodeStatus.init(json:))
    }

    static func decode(_ bytes: [UInt8]) throws(ManagementFailure) -> JSON {
        do {
            return try JSONText.value(inBytes: Array(bytes))
        } catch {
            throw .malformed("no JSON")
        }
    }

    private func sendRequest(
        _ method: HTTPMethod, _ path: [String], query: String = "", body: String = "", _ effect: Effect
    ) async throws(ManagementFailure) -> [UInt8] {
        try await run(
            HTTPExchange(
                method: method, path: try ManagementClient.path(path, query: query),
                headers: ["authorization": authorization], body: ByteBuffer(string: body)), effect)
    }

    /// - Throws: if a component is empty, because the path would then name another resource.
    private static func path(_ path: [String], query: String = "") throws(ManagementFailure) -> String {
        guard !path.contains("") else { throw .refused(status: 400, reason: "a name must not be empty") }
        return "/api/" + path.map(\.percentEncoded).joined(separator: "/") + (query.isEmpty ? "" : "?" + query)
    }

    private func hedgedRequest(_ exchange: HTTPExchange, silenceLimit: Duration) -> HedgedRequest {
        let tls = Result { nodes.contains(where: \.isEncrypted) ? try context() : nil }
        let limit = TimeAmount(silenceLimit)
        return HedgedRequest(
            sendRequest: { node async throws(HTTPExchangeFailure) in
                var context: TLSClient?
                if node.isEncrypted {
                    do { context = try tls.get() } catch { throw .notSent("\(error)") }
                }
                return try await exchange.run(at: node, tls: context, silence: limit, on: ManagementClient.loop)
            })
    }

    private func run(_ exchange: HTTPExchange, _ effect: Effect) async throws(ManagementFailure) -> [UInt8] {
        var request = hedgedRequest(exchange, silenceLimit: silenceLimit)
        request.hedgeDelay = effect.hedgeDelay
        request.onSilence = onSilence
        switch await request.run(nodes) {
        case .failed(let reasons): throw .unreachable(reasons)
        case .answered(let node, let answer, let mayBeRepeated):
            prefer(node)
            // If another node may already have executed this DELETE, a 404 counts as success.
            if mayBeRepeated && exchange.method == .DELETE && answer.status == 404 { return [] }
            return try ManagementClient.content(of: answer, from: node, to: exchange)
        }
    }

    private static func content(
        of answer: HTTPResponse, from node: NodeAddress, to exchange: HTTPExchange
    ) throws(ManagementFailure) -> [UInt8] {
        let bytes = answer.body
        if (200..<300).contains(answer.status) { return bytes }
        let reason = ManagementClient.reason(in: bytes)
        // The API also returns 401 for missing permissions.
        if answer.status == 401 && (reason.isEmpty || reason == "Login failed") {
            guard exchange.headers.contains(where: { $0.1.hasPrefix("Bearer ") }) else { throw .unauthorized(node) }
            throw .refused(status: 401, reason: "\(node) refuses the token; the node's log says why")
        }
        if answer.status == 404 && reason == "Not Found" {
            let path = exchange.path.prefix { $0 != "?" }.dropFirst("/api/".count)
            throw .refused(status: 404, reason: "not found: \(path.removingPercentEncoding ?? String(path))")
        }
        throw .refused(status: answer.status, reason: reason)
    }

    private func context() throws -> TLSClient {
        if let tls { return tls }
        let context = try TLSClient(trust.options)
        tls = context
        return context
    }

    /// Extracts the reason from an error response: RabbitMQ's `reason`, or Hummingbird's `error.message`.
    static func reason(in body: [UInt8]) -> String {
        guard let value = try? decode(body) else { return "" }
        let reason = value["reason"]?.string ?? value["error"]?["message"]?.string ?? value["error"]?.string ?? ""
        let queues = (value["queues"]?.array ?? []).compactMap { $0["readable_name"]?.string }
        guard !queues.isEmpty else { return reason }
        let more = queues.count > 10 ? " and \(queues.count - 10) more" : ""
        return "\(reason): \(queues.prefix(10).joined(separator: ", "))\(more)"
    }
}
