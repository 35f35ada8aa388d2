import Gateway
import Hummingbird
import ManagementFormat
import Topology

/// `/api/parameters`: operators' policies and limits of virtual hosts as RabbitMQ lists them besides, and what
/// definitions brought that has no effect; `/api/global-parameters`, where tools keep what they like.
struct Parameters {
    let view: NodeView

    /// What parameters belong to.
    enum Component: String, CaseIterable {
        case operatorPolicy = "operator_policy"
        case limits = "vhost-limits"

        func list(vhost: String, _ topology: Topology) -> [ParameterView] {
            switch self {
            case .operatorPolicy:
                topology.policies(.operator, vhost: vhost).map { policy in
                    ParameterView(
                        vhost: vhost, component: rawValue, name: policy.name,
                        value: [
                            "pattern": .string(policy.pattern), "definition": JSON(policy.definition),
                            "priority": .integer(policy.priority), "apply-to": .string(policy.scope.rawValue),
                        ])
                }
            case .limits:
                [topology.limits(of: .virtualHost(vhost))].filter { !$0.isEmpty }.map { limits in
                    ParameterView(vhost: vhost, component: rawValue, name: "limits", value: JSON(limits))
                }
            }
        }
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("parameters") { _, context in try await list(nil, vhost: nil, context.principal) }
        group.get("parameters/:component") { _, context in
            try await list(try context.part("component"), vhost: nil, context.principal)
        }
        group.get("parameters/:component/:vhost") { _, context in
            try await list(try context.part("component"), vhost: try context.part("vhost"), context.principal)
        }
        group.get("parameters/:component/:vhost/:name") { _, context in try await find(context) }
        group.put("parameters/:component/:vhost/:name") { request, context in
            try context.principal.checkPolicymaker()
            guard let value = try await request.json(context)["value"] else {
                throw HTTPError(.badRequest, message: "'value' is missing")
            }
            switch try component(context) {
            case .operatorPolicy:
                return try await Policies(view: view, kind: .operator).put(
                    try Policies.Place(context, .operator), value, context)
            case .limits:
                return try await Limits(view: view).replace(
                    .virtualHost(try context.part("vhost")), by: value, context.principal)
            }
        }
        group.delete("parameters/:component/:vhost/:name") { _, context in
            if Component(rawValue: try context.part("component")) == nil {
                let parameter = try await find(context)
                try await view.propose { _ in KeptDefinitions.removal(of: parameter) }.check()
                return Response.changed(isNew: false)
            }
            switch try component(context) {
            case .operatorPolicy:
                return try await Policies(view: view, kind: .operator).delete(
                    try Policies.Place(context, .operator), context.principal)
            case .limits:
                return try await Limits(view: view).replace(
                    .virtualHost(try context.part("vhost")), by: .object([:]), context.principal)
            }
        }
        addGlobalRoutes(to: group.group("global-parameters"))
    }

    /// The parameter that a path names.
    private func find(_ context: ManagementContext) async throws -> ParameterView {
        let name = try context.part("name")
        let found = try await list(
            try context.part("component"), vhost: try context.part("vhost"), context.principal)
        guard let parameter = found.first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
        return parameter
    }

    private func component(_ context: ManagementContext) throws -> Component {
        let name = try context.part("component")
        if name == "policy" {
            throw HTTPError(.badRequest, message: "policies may not be set using this method")
        }
        guard let component = Component(rawValue: name) else {
            throw Refusals.validationFailed("component \(name) not found")
        }
        return component
    }

    /// Those of a component, or of all.
    private func list(_ component: String?, vhost: String?, _ principal: Principal) async throws -> [ParameterView] {
        try await view.look { broker in
            let topology = broker.topology
            if let vhost { _ = try VirtualHosts.find(vhost, principal, broker) }
            let hosts = vhost.map { [$0] } ?? topology.virtualHosts.map(\.name)
            let kept = KeptDefinitions(in: topology).parameters
            return hosts.filter { principal.makesPolicies(vhost: $0, in: topology) }.flatMap { host in
                Component.allCases.flatMap { $0.list(vhost: host, topology) }
                    + kept.filter { $0.vhost.hasSameBytes(as: host) }
            }.filter { component == nil || $0.component == component }
        }
    }

    // MARK: Global ones

    private struct Global: ResponseEncodable {
        var name: String
        var value: JSON

        init(_ parameter: GlobalParameter) {
            name = parameter.name
            value = JSON(parameter.value)
        }
    }

    /// Copies and traces show messages of others, and every client is told the cluster's name.
    private static let administrators: Set<String> = [
        Topology.traceIntervalParameter, Topology.copiedVirtualHostsParameter, Topology.clusterNameParameter,
        Topology.protectedVirtualHostsParameter,
    ]

    static func checkRight(to name: String, _ principal: Principal) throws {
        if administrators.contains(name) || DefinitionsDocument.isInternal(name) {
            try principal.checkAdministrator()
        } else {
            try principal.checkPolicymaker()
        }
    }

    func put(_ name: String, _ value: JSON, _ principal: Principal) async throws -> Response {
        try Parameters.checkRight(to: name, principal)
        let parameter = GlobalParameter(name: name, value: value.topologyValue)
        if let problem = parameter.problem { throw Refusals.validationFailed(problem) }
        let isNew = try await view.look { $0.topology.parameter(name) == nil }
        try await view.propose { _ in .setParameter(name: name, parameter.value) }.check()
        return Response.changed(isNew: isNew)
    }

    private func addGlobalRoutes(to group: RouterGroup<ManagementContext>) {
        group.get { _, context in
            try context.principal.checkPolicymaker()
            return try await view.look { broker in
                broker.topology.parameters.filter { !KeptDefinitions.isKept($0.name) }.map { Global($0) }
            }
        }
        group.get(":name") { _, context in
            let name = try context.part("name")
            try context.principal.checkPolicymaker()
            return try await view.look { broker in
                guard let parameter = broker.topology.parameter(name), !KeptDefinitions.isKept(name) else {
                    throw HTTPError(.notFound)
                }
                return Global(parameter)
            }
        }
        group.put(":name") { request, context in
            try Parameters.checkRight(to: try context.part("name"), context.principal)
            guard let value = try await request.json(context)["value"] else {
                throw HTTPError(.badRequest, message: "'value' is missing")
            }
            return try await put(try context.part("name"), value, context.principal)
        }
        group.delete(":name") { _, context in
            let name = try context.part("name")
            try Parameters.checkRight(to: name, context.principal)
            try await view.propose { broker in
                guard broker.topology.parameter(name) != nil else { throw HTTPError(.notFound) }
                return .setParameter(name: name, nil)
            }.check()
            return Response.changed(isNew: false)
        }
    }
}

/// A parameter in RabbitMQ's JSON.
struct ParameterView: ResponseEncodable, Sendable {
    var vhost: String
    var component: String
    var name: String
    var value: JSON
}
