import Foundation
package import Gateway
import GatewayHost
package import Hummingbird
package import ManagementFormat
import NodeRuntime
import NodeTypes
import Primitives
import Replication
package import Topology

/// RabbitMQ's health checks: 200 `{"status":"ok"}`, or 503 with the reason.
struct HealthChecks {
    let view: NodeView
    let managementListeners: [ManagementListener]
    let certificates: [TLSCertificates]

    /// Adds the checks that need no login, for load balancers and probes.
    func addOpenRoutes(to group: RouterGroup<ManagementContext>) {
        let checks = group.group("health/checks")
        checks.get("is-in-service") { _, _ in
            try await view.read { HealthCheckResult($0.isDrained ? "the node is out of service for maintenance" : nil) }
        }
        checks.get("ready-to-serve-clients") { _, _ in
            // Failing readiness stops a rolling upgrade before it closes the other nodes' listeners too.
            if view.faults.closesAllListeners {
                return HealthCheckResult("all client listeners are closed; 'warren status' shows why")
            }
            // Wait for an election to finish, so that a load balancer does not take the node out of service for it.
            let limit = Instant.now + HealthChecks.electionWait
            while Instant.now < limit, try await view.read({ NotReadyReason($0)?.blockingReason.isTransient ?? false })
            {
                try await Task.sleep(for: .milliseconds(50))
            }
            return try await view.read { HealthCheckResult(readinessOf: $0) }
        }
        for path in ["metadata-store/initialized", "metadata-store/initialized/with-data"] {
            checks.get(RouterPath(path)) { _, _ in
                try await view.read { broker in
                    HealthCheckResult(
                        broker.topology.isBootstrapped ? nil : "the node has not received the cluster's metadata yet")
                }
            }
        }
        checks.get("below-node-connection-limit") { _, _ in
            try await view.read { broker in
                HealthCheckResult(broker.loop?.hasReachedConnectionLimit == true ? "connection limit is reached" : nil)
            }
        }
        // Combines the leaderless and quorum-critical checks, without revealing queue names.
        checks.get("quorum") { _, _ in
            try await view.scan(in: view.lanes.health) { () async throws -> HealthCheckResult in
                let leaderVerdict = try await checkLeaders { _, _ in true }
                guard leaderVerdict.status == "ok" else { return HealthCheckResult(leaderVerdict.reason) }
                let verdict = try await checkQuorum(for: .nobody)
                return verdict.status == "ok"
                    ? HealthCheckResult() : HealthCheckResult("queues would lose their quorum")
            }
        }
        checks.get("virtual-hosts") { _, _ in HealthCheckResult() }
        checks.get("alarms") { _, _ in
            try await view.read { HealthCheckResult(alarms: HealthChecks.alarms($0), in: "cluster") }
        }
        checks.get("local-alarms") { _, _ in
            try await view.read { broker in
                let name = Nodes.name(of: broker.nodeID, in: broker.topology)
                return HealthCheckResult(alarms: HealthChecks.alarms(broker).filter { $0.node == name }, in: "node")
            }
        }
        ConfigurationFaults.addChecks(to: checks, view: view)
        checks.get("port-listener/:port") { _, context in
            guard let port = Int(try context.part("port")) else {
                throw HTTPError(.badRequest, message: "Invalid port")
            }
            let ports = try await view.read { $0.loop?.listeners.map { $0.address.port } ?? [] }
            return HealthCheckResult(port: port, ports: ports + managementListeners.map(\.address.port))
        }
        checks.get("protocol-listener/:protocol") { _, context in
            let clients = try await view.read { broker in (broker.loop?.listeners ?? []).map(\.kind.protocolName) }
            let protocols = ["clustering"] + clients + managementListeners.map(\.protocolName)
            return HealthCheckResult(protocol: try context.part("protocol"), protocols: Set(protocols).sorted())
        }
    }

    /// How long the readiness check waits for an election to finish.
    private static let electionWait = Interval.milliseconds(900)
    /// How long peers may take to report their peer links. Probes time out after one second.
    private static let peerLinksTimeout = Interval.milliseconds(500)

    private func addLegacyRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("healthchecks/node") { _, _ in
            let localName = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
            return try await verdict(on: localName)
        }
        group.get("healthchecks/node/:name") { _, context in try await verdict(on: try context.part("name")) }
    }

    private func verdict(on name: String) async throws -> HealthCheckResult {
        let nodes = try await Nodes(view: view).list(within: HealthChecks.peerLinksTimeout)
        guard let node = nodes.first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
        return HealthCheckResult(on: node)
    }

    /// Adds the checks that need a login, because they name queues and files.
    func addRoutes(to group: RouterGroup<ManagementContext>) {
        addLegacyRoutes(to: group)
        let checks = group.group("health/checks")
        checks.get("node-is-quorum-critical") { _, context in try await checkQuorum(for: context.principal) }
        checks.get("certificate-expiration/:within/:unit") { _, context in
            guard let count = Int(try context.part("within")), (0...10_000).contains(count) else {
                throw HTTPError(.badRequest, message: "Invalid expiration value.")
            }
            let days = ["days": 1, "weeks": 7, "months": 30, "years": 365]
            guard let unit = days[try context.part("unit")] else {
                throw HTTPError(
                    .badRequest, message: "Time unit not recognised. Supported units: days, weeks, months, years.")
            }
            let end = Date.now.addingTimeInterval(Double(count * unit) * 86_400)
            return HealthCheckResult(
                expired: certificates.map { HealthCheckResult.Certificate($0.file, end: $0.end) }.filter {
                    $0.end <= end
                })
        }
        let leaderChecks = checks.group("quorum-queues-without-elected-leaders")
        for suffix in ["", "/pattern/:pattern"] {
            leaderChecks.get(RouterPath("all-vhosts" + suffix)) { _, context in
                let principal = context.principal
                return try await checkLeaders(matching: try HealthChecks.pattern(context)) {
                    principal.sees(vhost: $0.vhost, in: $1.topology)
                }
            }
            leaderChecks.get(RouterPath("vhost/:vhost" + suffix)) { _, context in
                let vhost = try await view.virtualHost(context).name
                return try await checkLeaders(matching: try HealthChecks.pattern(context)) { queue, _ in
                    queue.vhost.hasSameBytes(as: vhost)
                }
            }
        }
    }

    /// The regular expression for queue names, if the path has one.
    private static func pattern(_ context: ManagementContext) throws -> PermissionPattern? {
        guard let text = try? context.part("pattern") else { return nil }
        return PermissionPattern(try JSON.object(["pattern": .string(text)]).pattern("pattern"))
    }

    private static func alarms(_ broker: NodeBroker) -> [HealthCheckResult.Alarm] {
        guard let loop = broker.loop else { return [] }
        return loop.alarms.alarmedNodes.flatMap { node in
            HealthCheckResult.Alarm.list(
                loop.alarms.resources(of: node)?.alarms ?? [], node: Nodes.name(of: node, in: broker.topology))
        }
    }

    private func checkLeaders(
        matching pattern: PermissionPattern? = nil, _ isIncluded: @escaping @Sendable (QueueRecord, NodeBroker) -> Bool
    ) async throws -> HealthCheckResult {
        var leaderless = try await view.mapQueues { queue, broker -> HealthCheckResult.Component? in
            guard !queue.isTransient, isIncluded(queue, broker) else { return nil }
            return broker.knownLeader(of: queue) == nil ? HealthCheckResult.Component(queue) : nil
        }
        // A client's pattern may be slow, so it does not run on the event loop.
        if let pattern { leaderless.removeAll { !pattern.matches($0.name) } }
        guard !leaderless.isEmpty else { return HealthCheckResult() }
        var verdict = HealthCheckResult("\(leaderless.count) quorum queues have no leader")
        verdict.queues = leaderless
        return verdict
    }

    /// Fails if a queue or the metadata group would lose its majority when this node stops.
    ///
    /// - Parameter principal: the answer names only the queues that this user may see.
    private func checkQuorum(for principal: Principal) async throws -> HealthCheckResult {
        let nodes = try await Nodes(view: view).list(within: HealthChecks.peerLinksTimeout)
        let topology = try await view.read { $0.topology }
        let members = try await view.read { $0.mainShard.progress(of: .topology)?.members } ?? topology.nodes.map(\.id)
        if members.count <= 1 {
            var verdict = HealthCheckResult()
            verdict.reason = "single node cluster"
            return verdict
        }
        let unlinked = nodes.unlinkedPeers
        let groups = try await view.mapReplicas { $1.groupsThatNeedThisNode(among: $0, apart: unlinked) }
            .joined().sorted()
        var atRisk: [HealthCheckResult.Component] = []
        if groups.contains(.topology) { atRisk.append(.metadataStore) }
        let queues = groups.compactMap { topology.queue(group: $0) }
        atRisk += queues.filter { principal.sees(vhost: $0.vhost, in: topology) }.map {
            HealthCheckResult.Component($0)
        }
        guard !atRisk.isEmpty || !queues.isEmpty else { return HealthCheckResult() }
        let ownID = try await view.read { $0.nodeID.rawValue }
        let causes: [(label: String, names: [String])] = [
            ("not connected", nodes.missingPeerLinks), ("not up to date", nodes.laggingNodes),
            ("not responding", nodes.silentNodes),
            ("drained", nodes.filter { $0.isDrained && $0.id != ownID }.map(\.name)),
        ]
        var verdict = HealthCheckResult(
            "There are quorum queues that would lose their quorum if the target node is shut down"
                + causes.filter { !$0.names.isEmpty }.map { " (\($0.label): \($0.names.joined(separator: ", ")))" }
                .joined())
        verdict.queues = atRisk
        return verdict
    }
}

package struct HealthCheckResult: Encodable, ResponseGenerator, Sendable {
    /// A queue, or the metadata store, that makes a check fail.
    package struct Component: Codable, Hashable, Sendable {
        package var readable_name: String
        package var name: String
        package var virtual_host: String
        package var type: String

        package init(_ queue: QueueRecord) {
            readable_name = "\(TopologyResource.queue(queue.name, vhost: queue.vhost))"
            name = queue.name
            virtual_host = queue.vhost
            type = queue.type == .stream ? "rabbit_stream_queue" : "rabbit_quorum_queue"
        }

        private init(_ name: String) {
            readable_name = name
            self.name = name
            virtual_host = ""
            type = "metadata_store"
        }

        static let metadataStore = Component("the cluster's metadata")
    }

    package struct Certificate: Encodable, Hashable, Sendable {
        private enum CodingKeys: CodingKey {
            case certfile, certfile_expires_on
        }

        package var certfile: String
        package var certfile_expires_on: String
        let end: Date

        /// - Parameter end: in seconds since 1970.
        package init(_ file: String, end: Int) {
            certfile = file
            self.end = Date(timeIntervalSince1970: Double(end))
            certfile_expires_on = self.end.formatted(.iso8601)
        }
    }

    package struct Alarm: Codable, Hashable, Sendable {
        package var node: String
        package var resource: String

        package static func list(_ alarms: ResourceAlarms, node: String) -> [Alarm] {
            alarms.resources.map { Alarm(node: node, resource: $0 == .disk ? "disk space" : "memory") }
        }
    }

    package var status: String
    package var reason: String?
    package var queues: [Component]?
    package var alarms: [Alarm]?
    package var port: Int?
    package var ports: [Int]?
    /// The online and the expected number of nodes, for the cluster size check.
    package var online: Int?
    package var target: Int?
    package var protocols: [String]?
    /// The port, or the list of protocols, that has no listener.
    package var missing: JSON?
    package var expired: [Certificate]?

    /// - Parameter failure: nil when the check passes.
    package init(_ failure: String? = nil) {
        status = failure == nil ? "ok" : "failed"
        reason = failure
    }

    /// Passes if the node is running, is ready and has no resource alarm.
    package init(on node: NodeStatus) {
        if !node.running {
            self.init("node \(node.name) is not running")
        } else if let reason = node.not_ready {
            self.init(reason)
        } else {
            self.init(node.alarms.isEmpty ? nil : "resource alarm(s) in effect: \(node.alarms.joined(separator: ", "))")
        }
    }

    /// Fails if there are alarms. `scope` is `node` or `cluster`.
    package init(alarms: [Alarm], in scope: String) {
        self.init(alarms.isEmpty ? nil : "There are alarms in effect in the \(scope)")
        if !alarms.isEmpty { self.alarms = alarms }
    }

    package init(port: Int, ports: [Int]) {
        if ports.contains(port) {
            self.init()
            self.port = port
        } else {
            self.init("No active listener")
            missing = .integer(Int64(port))
            self.ports = ports
        }
    }

    /// Maps a protocol's aliases to its canonical listener name.
    private static func listener(of protocol: String) -> String {
        switch `protocol` {
        case "amqp091", "amqp0.9.1", "amqp0-9-1", "amqp0_9_1", "amqp10", "amqp1.0", "amqp1-0", "amqp1_0": "amqp"
        case "amqps", "amqp+tls", "amqp+ssl": "amqp/ssl"
        case "stomp10", "stomp11", "stomp12", "stomp1.0", "stomp1.1", "stomp1.2": "stomp"
        case "stomps", "stomp+tls", "stomp+ssl": "stomp/ssl"
        case "mqtt3.1", "mqtt3.1.1", "mqtt5.0", "mqtt31", "mqtt311", "mqtt50", "mqtt5", "mqtt3_1", "mqtt3_1_1": "mqtt"
        case "mqtts", "mqtt+tls", "mqtt+ssl": "mqtt/ssl"
        case "web-mqtt", "web_mqtt", "webmqtt": "http/web-mqtt"
        case "web-mqtt+tls", "web-mqtt/ssl", "web_mqtt/ssl": "https/web-mqtt"
        case "streams": "stream"
        case "stream+tls", "stream+ssl", "streams/ssl": "stream/ssl"
        case "web-stomp", "web_stomp", "webstomp": "http/web-stomp"
        case "web-stomp+tls", "web-stomp/ssl", "web_stomp/ssl": "https/web-stomp"
        case "http1", "http1.1", "http_api", "management", "management_ui", "ui": "http"
        case "cli", "distribution": "clustering"
        default: `protocol`
        }
    }

    /// Passes if each protocol in a comma-separated list has a listener.
    package init(protocol name: String, protocols: [String]) {
        let missing = name.split(separator: ",").map { HealthCheckResult.listener(of: $0.lowercased()) }
            .filter { !protocols.contains($0) }
        self.init(missing.isEmpty ? nil : "No active listener")
        if !missing.isEmpty { self.missing = .array(missing.map { .string($0) }) }
        self.protocols = protocols
    }

    package init(expired: [Certificate]) {
        self.init(expired.isEmpty ? nil : "Certificates expiring")
        if !expired.isEmpty { self.expired = expired }
    }

    package func response(from request: Request, context: some RequestContext) throws -> Response {
        var response = try context.responseEncoder.encode(self, from: request, context: context)
        response.status = status == "ok" ? .ok : .serviceUnavailable
        return response
    }
}
