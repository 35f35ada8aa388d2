import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
package import Topology

/// `/api/permissions` and `/api/topic-permissions`, and their lists by user and by virtual host.
struct AccessRights {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        addLists("permissions", to: group) { topology, filter in
            topology.permissions.filter { filter.matches($0.user, $0.vhost) }.map { PermissionView($0) }
        }
        addLists("topic-permissions", to: group) { topology, filter in
            topology.topicPermissions.filter { filter.matches($0.user, $0.vhost) }.map { TopicPermissionView($0) }
        }
        addChanges(to: group)
        // As in RabbitMQ, only DELETE uses the exchange in the path.
        addTopicChanges(at: "topic-permissions/:vhost/:user", to: group)
        addTopicChanges(at: "topic-permissions/:vhost/:user/:exchange", to: group)
    }

    private struct PermissionFilter: Sendable {
        var user: String?
        var vhost: String?

        /// - Throws: 404 if the user or the virtual host does not exist.
        func check(_ topology: Topology) throws {
            guard user.map({ topology.user($0) != nil }) ?? true, vhost.map({ topology.virtualHost($0) != nil }) ?? true
            else { throw HTTPError(.notFound) }
        }

        func matches(_ user: String, _ vhost: String) -> Bool {
            user.hasSameBytes(as: self.user ?? user) && vhost.hasSameBytes(as: self.vhost ?? vhost)
        }
    }

    /// Adds the routes that list all permissions of one kind, a user's, and a virtual host's.
    private func addLists<Item: ResponseEncodable & Sendable>(
        _ kind: String, to group: RouterGroup<ManagementContext>,
        _ list: @escaping @Sendable (Topology, PermissionFilter) -> [Item]
    ) {
        for path in [kind, "users/:user/\(kind)", "vhosts/:vhost/\(kind)"] {
            group.get(RouterPath(path)) { _, context -> [Item] in
                try context.principal.checkAdministrator()
                let permissionFilter = PermissionFilter(
                    user: try? context.part("user"), vhost: try? context.part("vhost"))
                let topology = try await view.read { $0.topology }
                try permissionFilter.check(topology)
                return list(topology, permissionFilter)
            }
        }
    }

    private func addChanges(to group: RouterGroup<ManagementContext>) {
        group.get("permissions/:vhost/:user") { _, context in
            let target = try PermissionPath(context)
            let topology = try await view.read { $0.topology }
            guard let matching = topology.permissions(user: target.user, vhost: target.vhost) else {
                throw HTTPError(.notFound)
            }
            return PermissionView(matching)
        }
        group.put("permissions/:vhost/:user") { request, context in
            let target = try PermissionPath(context)
            let body = try await request.json(context)
            let configure = try body.pattern("configure")
            let write = try body.pattern("write")
            let read = try body.pattern("read")
            let isNew = try await view.read { broker in
                try target.check(broker.topology)
                return broker.topology.permissions(user: target.user, vhost: target.vhost) == nil
            }
            try await view.propose { _ in
                .setPermissions(user: target.user, vhost: target.vhost, configure: configure, write: write, read: read)
            }.check()
            return Response.changed(isNew: isNew)
        }
        group.delete("permissions/:vhost/:user") { _, context in
            let target = try PermissionPath(context)
            try await view.propose { broker in
                guard broker.topology.permissions(user: target.user, vhost: target.vhost) != nil else {
                    throw HTTPError(.notFound)
                }
                return .clearPermissions(user: target.user, vhost: target.vhost)
            }.check()
            return Response.changed(isNew: false)
        }
    }

    private func addTopicChanges(at path: RouterPath, to group: RouterGroup<ManagementContext>) {
        group.get(path) { _, context in
            let target = try PermissionPath(context)
            let topology = try await view.read { $0.topology }
            let matching = target.topics(topology)
            guard !matching.isEmpty else { throw HTTPError(.notFound) }
            return matching.map { TopicPermissionView($0) }
        }
        group.put(path) { request, context in
            let target = try PermissionPath(context)
            let body = try await request.json(context)
            let exchange = try body.text(of: "exchange")
            let write = try body.pattern("write")
            let read = try body.pattern("read")
            let isNew = try await view.read { broker in
                try target.check(broker.topology)
                return target.topics(broker.topology).isEmpty
            }
            try await view.propose { _ in
                .setTopicPermissions(
                    user: target.user, vhost: target.vhost, exchange: exchange, write: write, read: read)
            }.check()
            return Response.changed(isNew: isNew)
        }
        group.delete(path) { _, context in try await clear(try PermissionPath(context), try? context.part("exchange")) }
    }

    private func clear(_ target: PermissionPath, _ exchange: String?) async throws -> Response {
        try await view.propose { broker in
            guard !target.topics(broker.topology).isEmpty else { throw HTTPError(.notFound) }
            return .clearTopicPermissions(user: target.user, vhost: target.vhost, exchange: exchange)
        }.check()
        return .changed(isNew: false)
    }

    /// The user and the virtual host in a request's path. Only administrators may make such a request.
    private struct PermissionPath: Sendable {
        var user: String
        var vhost: String

        init(_ context: ManagementContext) throws {
            try context.principal.checkAdministrator()
            user = try context.part("user")
            vhost = try context.part("vhost")
        }

        func check(_ topology: Topology) throws {
            guard topology.user(user) != nil, topology.virtualHost(vhost) != nil else {
                throw HTTPError(.badRequest, message: "vhost_or_user_not_found")
            }
        }

        func topics(_ topology: Topology) -> [TopicPermissions] {
            topology.topicPermissions.filter {
                $0.user.hasSameBytes(as: user) && $0.vhost.hasSameBytes(as: vhost)
            }
        }
    }
}

extension JSON {
    /// Returns a required JSON field that must be a valid regular expression.
    func pattern(_ key: String) throws -> String {
        let pattern = try text(of: key)
        guard PermissionPattern.isValid(pattern) else {
            throw HTTPError(.badRequest, message: "'\(key)' is not a valid regular expression: \(pattern)")
        }
        return pattern
    }
}

/// Permissions in RabbitMQ's JSON.
package struct PermissionView: ResponseEncodable, Sendable {
    package var user: String
    package var vhost: String
    package var configure: String
    package var write: String
    package var read: String

    package init(_ permissions: Permissions) {
        user = permissions.user
        vhost = permissions.vhost
        configure = permissions.configure.text
        write = permissions.write.text
        read = permissions.read.text
    }
}

/// Topic permissions in RabbitMQ's JSON.
package struct TopicPermissionView: ResponseEncodable, Sendable {
    package var user: String
    package var vhost: String
    package var exchange: String
    package var write: String
    package var read: String

    package init(_ permissions: TopicPermissions) {
        user = permissions.user
        vhost = permissions.vhost
        exchange = permissions.exchange
        write = permissions.write
        read = permissions.read
    }
}
