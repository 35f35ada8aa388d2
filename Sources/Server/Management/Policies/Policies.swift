import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
import NodeRuntime
package import Topology

/// `/api/policies` and `/api/operator-policies`.
struct Policies {
    let view: NodeView
    let kind: PolicyKind

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        let policies = group.group(kind == .user ? "policies" : "operator-policies")
        let kind = self.kind
        policies.get { _, context in
            let principal = context.principal
            return try await view.read { broker in
                broker.topology.virtualHosts.filter { principal.sees(vhost: $0.name, in: broker.topology) }
                    .flatMap { broker.topology.policies(kind, vhost: $0.name) }.map { PolicyView($0) }
            }
        }
        policies.get(":vhost") { _, context in
            let (vhost, topology) = try await view.virtualHost(context)
            return topology.policies(kind, vhost: vhost).map { PolicyView($0) }
        }
        policies.get(":vhost/:name") { _, context in
            let target = try PolicyPath(context, kind)
            let topology = try await view.virtualHost(context).topology
            return PolicyView(try target.find(topology))
        }
        policies.put(":vhost/:name") { request, context in
            let target = try PolicyPath(context, kind)
            let principal = context.principal
            try await view.read { try target.check(principal, $0) }
            return try await put(target, try await request.json(context), context)
        }
        policies.delete(":vhost/:name") { _, context in
            try await delete(try PolicyPath(context, kind), context.principal)
        }
    }

    struct PolicyPath: Sendable {
        var kind: PolicyKind
        var vhost: String
        var name: String

        func find(_ topology: Topology) throws -> PolicyRecord {
            guard let record = topology.policy(kind, name, vhost: vhost) else { throw HTTPError(.notFound) }
            return record
        }

        /// Operator policies need the `administrator` tag.
        func check(_ principal: Principal, _ broker: NodeBroker) throws {
            if kind == .operator { try principal.checkAdministrator() }
            try principal.checkPolicies(vhost: vhost, broker)
        }
    }

    func put(_ target: PolicyPath, _ body: JSON, _ context: ManagementContext) async throws -> Response {
        let principal = context.principal
        let record = try PolicyRecord(target, body)
        let isNew = try await view.read { broker in
            try target.check(principal, broker)
            return broker.topology.policy(target.kind, target.name, vhost: target.vhost) == nil
        }
        if let problem = record.problem { throw Refusals.validationFailed(problem) }
        try await view.propose { _ in .putPolicy(record) }.check()
        return .changed(isNew: isNew, warnings: record.warnings.map { "policy '\(record.name)': \($0)" }, context)
    }

    func delete(_ target: PolicyPath, _ principal: Principal) async throws -> Response {
        try await view.propose { broker in
            try target.check(principal, broker)
            _ = try target.find(broker.topology)
            return .deletePolicy(target.kind, vhost: target.vhost, name: target.name)
        }.check()
        return .changed(isNew: false)
    }
}

extension Policies.PolicyPath {
    init(_ context: ManagementContext, _ kind: PolicyKind) throws {
        self.init(kind: kind, vhost: try context.part("vhost"), name: try context.part("name"))
    }
}

extension PolicyRecord {
    init(_ target: Policies.PolicyPath, _ body: JSON) throws {
        guard let definition = body["definition"]?.fieldTable else {
            throw HTTPError(.badRequest, message: "'definition' must be an object")
        }
        let scopeName = body["apply-to"]?.string ?? PolicyScope.all.rawValue
        guard let scope = PolicyScope(rawValue: scopeName) else {
            throw Refusals.validationFailed(
                "apply-to '\(scopeName)' unrecognised; should be one of: 'queues', 'classic_queues', 'quorum_queues', "
                    + "'streams', 'exchanges', or 'all'")
        }
        let priority = body["priority"] ?? .integer(0)
        guard let number = priority.integer else {
            throw Refusals.validationFailed("priority should be a number, actually was \(priority)")
        }
        self.init(
            kind: target.kind, vhost: target.vhost, name: target.name, pattern: try body.text(of: "pattern"),
            scope: scope, definition: TopologyArguments(definition), priority: number)
    }
}

/// A policy in RabbitMQ's JSON.
package struct PolicyView: ResponseEncodable, Sendable {
    private enum CodingKeys: String, CodingKey {
        case vhost, name, pattern, scope = "apply-to", definition, priority, warnings
    }

    package var vhost: String
    package var name: String
    package var pattern: String
    package var scope: String
    package var definition: JSON
    package var priority: Int64
    /// Warnings about the policy's settings that have no effect; omitted if there are none.
    package var warnings: [String]?

    package init(_ record: PolicyRecord) {
        vhost = record.vhost
        name = record.name
        pattern = record.pattern
        scope = record.scope.rawValue
        definition = JSON(record.definition)
        priority = record.priority
        let warnings = record.warnings
        self.warnings = warnings.isEmpty ? nil : warnings
    }
}
