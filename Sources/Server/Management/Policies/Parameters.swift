import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import Primitives
import Topology

/// `/api/parameters`: shovels, federation upstreams, operator policies, the limits of virtual hosts, and imported
/// parameters that have no effect. `/api/global-parameters`: values that tools store for the whole cluster.
struct Parameters {
    let view: NodeView

    /// The parameter components that map to operator policies and limits.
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
            let body = try await request.json(context)
            guard let value = body["value"] else { throw HTTPError(.badRequest, message: "'value' is missing") }
            if let link = try link(context) {
                return try await LinkChanges(view: view).put(
                    link, value, isPaused: try body.flag("paused"), by: context.principal)
            }
            switch try component(context) {
            case .operatorPolicy:
                return try await Policies(view: view, kind: .operator).put(
                    try Policies.PolicyPath(context, .operator), value, context)
            case .limits:
                return try await Limits(view: view).replace(
                    .virtualHost(try context.part("vhost")), by: value, context.principal)
            }
        }
        group.delete("parameters/:component/:vhost/:name") { _, context in
            if let link = try link(context) {
                return try await LinkChanges(view: view).delete(link, by: context.principal) { stored in
                    if stored == nil { throw HTTPError(.notFound) }
                }
            }
            if Component(rawValue: try context.part("component")) == nil {
                let parameter = try await find(context)
                try await view.propose { _ in KeptDefinitions.removal(of: parameter) }.check()
                return Response.changed(isNew: false)
            }
            switch try component(context) {
            case .operatorPolicy:
                return try await Policies(view: view, kind: .operator).delete(
                    try Policies.PolicyPath(context, .operator), context.principal)
            case .limits:
                return try await Limits(view: view).replace(
                    .virtualHost(try context.part("vhost")), by: .object([:]), context.principal)
            }
        }
        addGlobalRoutes(to: group.group("global-parameters"))
    }

    private func find(_ context: ManagementContext) async throws -> ParameterView {
        let name = try context.part("name")
        let found = try await list(try context.part("component"), vhost: try context.part("vhost"), context.principal)
        guard let parameter = found.first(where: { $0.name == name }) else { throw HTTPError(.notFound) }
        return parameter
    }

    /// The shovel, upstream or upstream set that a path names; nil for any other component.
    private func link(_ context: ManagementContext) throws -> LinkName? {
        try LinkParameter.Component(rawValue: try context.part("component")).map { try LinkName($0, context) }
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

    /// Lists the parameters of one component, or of all if `component` is nil.
    private func list(_ component: String?, vhost: String?, _ principal: Principal) async throws -> [ParameterView] {
        let topology = try await view.read { $0.topology }
        if let vhost { _ = try VirtualHosts.find(vhost, principal, topology) }
        let hosts = vhost.map { [$0] } ?? topology.virtualHosts.map(\.name)
        let listing = ParameterListing(topology)
        return hosts.filter { principal.maySetPolicies(vhost: $0, in: topology) }
            .flatMap { listing.parameters(of: $0) }.filter { component == nil || $0.component == component }
    }

    // MARK: Global parameters

    private struct GlobalParameterView: ResponseEncodable {
        var name: String
        var value: JSON

        init(_ parameter: GlobalParameter) {
            name = parameter.name
            value = JSON(parameter.value)
        }
    }

    /// Parameters for administrators only: tracing exposes other users' messages, and all clients see the cluster name.
    private static let administratorOnlyNames: Set<String> = [
        Topology.traceIntervalParameter, Topology.copiedVirtualHostsParameter, Topology.clusterNameParameter,
        Topology.protectedVirtualHostsParameter,
    ]

    /// Whether a global parameter stores something that has routes of its own, and may contain credentials.
    private static func isHidden(_ name: String) -> Bool {
        KeptDefinitions.isKept(name) || LinkParameter.isReserved(name) || name.hasPrefix(Departure.parameterPrefix)
    }

    static func checkPermission(to name: String, _ principal: Principal) throws {
        if administratorOnlyNames.contains(name) || DefinitionsDocument.isInternal(name) {
            try principal.checkAdministrator()
        } else {
            try principal.checkPolicymaker()
        }
    }

    func put(_ name: String, _ value: JSON, _ principal: Principal) async throws -> Response {
        try Parameters.checkPermission(to: name, principal)
        guard !LinkParameter.isReserved(name) else { throw Refusals.validationFailed("the name is reserved") }
        let parameter = GlobalParameter(name: name, value: value.topologyValue)
        if let problem = parameter.problem { throw Refusals.validationFailed(problem) }
        let isNew = try await view.read { $0.topology.parameter(name) == nil }
        try await view.propose { _ in .setParameter(name: name, parameter.value) }.check()
        return Response.changed(isNew: isNew)
    }

    private func addGlobalRoutes(to group: RouterGroup<ManagementContext>) {
        group.get { _, context in
            try context.principal.checkPolicymaker()
            return try await view.read { broker in
                broker.topology.parameters.filter { !Parameters.isHidden($0.name) }.map { GlobalParameterView($0) }
            }
        }
        group.get(":name") { _, context in
            let name = try context.part("name")
            try context.principal.checkPolicymaker()
            return try await view.read { broker in
                guard let parameter = broker.topology.parameter(name), !Parameters.isHidden(name) else {
                    throw HTTPError(.notFound)
                }
                return GlobalParameterView(parameter)
            }
        }
        group.put(":name") { request, context in
            try Parameters.checkPermission(to: try context.part("name"), context.principal)
            guard let value = try await request.json(context)["value"] else {
                throw HTTPError(.badRequest, message: "'value' is missing")
            }
            return try await put(try context.part("name"), value, context.principal)
        }
        group.delete(":name") { _, context in
            let name = try context.part("name")
            try Parameters.checkPermission(to: name, context.principal)
            try await view.propose { broker in
                guard broker.topology.parameter(name) != nil, !LinkParameter.isReserved(name) else {
                    throw HTTPError(.notFound)
                }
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
    /// True for a paused shovel or federation upstream, and otherwise absent.
    var paused: Bool?
}

/// The parameters of all virtual hosts, with the credentials in their URIs.
struct ParameterListing {
    private let topology: Topology
    /// Links and kept parameters, by the bytes of their virtual host's name.
    private let storedParameters: [Bytes: [ParameterView]]

    init(_ topology: Topology) {
        self.topology = topology
        let inactiveParameters = KeptDefinitions(in: topology).parameters.filter {
            LinkParameter.Component(rawValue: $0.component) == nil
        }
        storedParameters = Dictionary(grouping: StoredLink.all(in: topology).map(\.view) + inactiveParameters) {
            Bytes($0.vhost)
        }
    }

    func parameters(of vhost: String) -> [ParameterView] {
        Parameters.Component.allCases.flatMap { $0.list(vhost: vhost, topology) }
            + (storedParameters[Bytes(vhost)] ?? [])
    }
}
