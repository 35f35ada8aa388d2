import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import Topology

/// `/api/vhost-limits` and `/api/user-limits`.
struct Limits {
    let view: NodeView

    private struct VirtualHostLimitsView: ResponseEncodable {
        var vhost: String
        var value: JSON
    }

    private struct UserLimitsView: ResponseEncodable {
        var user: String
        var value: JSON
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("vhost-limits") { _, context in
            let principal = context.principal
            return try await view.read { broker in
                Limits.virtualHostViews(
                    broker.topology.virtualHosts.map(\.name).filter { principal.sees(vhost: $0, in: broker.topology) },
                    broker.topology)
            }
        }
        group.get("vhost-limits/:vhost") { _, context in
            let (vhost, topology) = try await view.virtualHost(context)
            return Limits.virtualHostViews([vhost], topology)
        }
        // RabbitMQ lets a policymaker set these as parameters, but users must not be able to lift their own limits.
        group.put("vhost-limits/:vhost/:name") { request, context in
            try context.principal.checkAdministrator()
            return try await set(
                .virtualHost(try context.part("vhost")), context, try await request.json(context)["value"] ?? .null)
        }
        group.delete("vhost-limits/:vhost/:name") { _, context in
            try await set(.virtualHost(try context.part("vhost")), context, nil)
        }
        addUserRoutes(to: group)
    }

    private func addUserRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("user-limits") { _, context in
            try context.principal.checkAdministrator()
            return try await view.read { Limits.userViews($0.topology.users.map(\.name), $0.topology) }
        }
        group.get("user-limits/:user") { _, context in
            let user = try context.part("user")
            guard context.principal.isMonitorOrAdmin || context.principal.isStoredUser(user) else {
                throw Refusals.accessRefused
            }
            return try await view.read { broker in
                guard broker.topology.user(user) != nil else { throw HTTPError(.notFound) }
                return Limits.userViews([user], broker.topology)
            }
        }
        group.put("user-limits/:user/:name") { request, context in
            try context.principal.checkAdministrator()
            return try await set(
                .user(try context.part("user")), context, try await request.json(context)["value"] ?? .null)
        }
        group.delete("user-limits/:user/:name") { _, context in
            try await set(.user(try context.part("user")), context, nil)
        }
    }

    private static func virtualHostViews(_ hosts: [String], _ topology: Topology) -> [VirtualHostLimitsView] {
        hosts.compactMap { host in
            let limits = topology.limits(of: .virtualHost(host))
            return limits.isEmpty ? nil : VirtualHostLimitsView(vhost: host, value: JSON(limits))
        }
    }

    private static func userViews(_ users: [String], _ topology: Topology) -> [UserLimitsView] {
        users.compactMap { user in
            let limits = topology.limits(of: .user(user))
            return limits.isEmpty ? nil : UserLimitsView(user: user, value: JSON(limits))
        }
    }

    /// Sets the limit that the path names, or clears it if `value` is nil.
    private func set(_ owner: UsageOwner, _ context: ManagementContext, _ value: JSON?) async throws -> Response {
        try context.principal.checkAdministrator()
        let name = try context.part("name")
        let (limit, number) = try Limits.check(name, value ?? .integer(0), of: owner)
        try await view.propose { _ in .setLimit(limit, of: owner, value == nil ? nil : number) }.check()
        return .changed(isNew: false)
    }

    /// Replaces all limits of a user or virtual host. Limits that `value` omits are cleared.
    func replace(_ owner: UsageOwner, by value: JSON, _ principal: Principal) async throws -> Response {
        try principal.checkAdministrator()
        guard case .object(let members) = value == [] ? [:] : value else {
            throw Refusals.validationFailed("limits not a list \(value)")
        }
        var limits: [UsageLimit: Int64] = [:]
        for (name, value) in members {
            let (limit, number) = try Limits.check(name, value, of: owner)
            limits[limit] = number
        }
        for limit in owner.limits {
            let number = limits[limit]
            try await view.propose { _ in .setLimit(limit, of: owner, number) }.check()
        }
        return .changed(isNew: false)
    }

    static func check(_ name: String, _ value: JSON, of owner: UsageOwner) throws -> (UsageLimit, Int64) {
        guard let limit = UsageLimit(rawValue: name), owner.limits.contains(limit) else {
            throw Refusals.validationFailed(
                "Unrecognised terms [{<<\"\(name)\">>,\(value.topologyValue.term)}] in limits")
        }
        guard let number = value.integer else {
            throw Refusals.validationFailed("\(name) should be a number, actually was \(value.topologyValue.term)")
        }
        return (limit, number)
    }
}

extension JSON {
    init(_ limits: UsageLimits) {
        self = .object(Dictionary(uniqueKeysWithValues: limits.all.map { ($0.limit.rawValue, .integer($0.value)) }))
    }
}
