import Authentication
import Gateway
import GatewayHost
import Hummingbird
import Logging
package import ManagementFormat
import NodeRuntime
package import Topology

/// `/api/users`.
struct Users {
    let view: NodeView
    let passwordRule: PasswordRule

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("users") { _, context in
            try context.principal.checkAdministrator()
            return try await view.read { broker in broker.topology.users.map { UserView($0, broker.topology) } }
        }
        group.get("users/without-permissions") { _, context in
            try context.principal.checkAdministrator()
            return try await view.read { broker in
                let usersWithPermissions = Set(broker.topology.permissions.map(\.user))
                return broker.topology.users.filter { !usersWithPermissions.contains($0.name) }
                    .map { UserView($0, broker.topology) }
            }
        }
        group.post("users/bulk-delete") { request, context in
            try context.principal.checkAdministrator()
            let body = try await request.json(context, valueLimit: view.valueLimit())
            guard let names = body["users"]?.array?.compactMap(\.string)
            else {
                throw HTTPError(.badRequest, message: "'users' is missing")
            }
            for name in names {
                guard try await view.read({ Users.isProtected(name, in: $0.topology) }) else {
                    try await view.propose { _ in .deleteUser(name) }.check()
                    continue
                }
                context.logger.warning(
                    "bulk-delete has skipped a user with the tag 'protected'", metadata: ["user": "\(name)"])
            }
            return Response(status: .noContent)
        }
        group.get("auth/hash_password/:password") { _, context in
            try context.principal.checkAdministrator()
            let hash = PasswordHash(password: try context.part("password"), salt: .random(in: .min ... .max))
            return ["ok": .string(hash.base64)] as JSON
        }
        group.get("users/:user") { _, context in
            let name = try context.part("user")
            try context.principal.checkAdministrator()
            return try await view.read { broker in
                guard let user = broker.topology.user(name) else { throw HTTPError(.notFound) }
                return UserView(user, broker.topology)
            }
        }
        group.put("users/:user") { request, context in
            let name = try context.part("user")
            try context.principal.checkAdministrator()
            let user = try UserRecord(name: name, try await request.json(context), rule: passwordRule)
            try await checkProtection(of: name, request)
            let isNew = try await view.read { $0.topology.user(name) == nil }
            try await view.propose { Users.put(user, on: $0) }.check()
            return Response.changed(isNew: isNew)
        }
        group.delete("users/:user") { request, context in
            let name = try context.part("user")
            try context.principal.checkAdministrator()
            try await checkProtection(of: name, request)
            try await view.propose { broker in
                guard broker.topology.user(name) != nil else { throw HTTPError(.notFound) }
                return .deleteUser(name)
            }.check()
            return Response.changed(isNew: false)
        }
    }

    /// Keeps a user's loopback-only tag, so that a request that replaces the tags does not allow remote logins.
    static func put(_ user: UserRecord, on broker: NodeBroker) -> TopologyCommand {
        var user = user
        let tag = LoginOptions.loopbackTag
        let restrictsNewGuest = user.name == "guest" && broker.loop?.configuration.logins.limitsNewGuest == true
        if broker.topology.user(user.name)?.tags.contains(tag) ?? restrictsNewGuest, !user.tags.contains(tag) {
            // A record has at most 64 tags.
            user.tags = user.tags.prefix(63) + [tag]
        }
        return .putUser(user)
    }

    private static func isProtected(_ name: String, in topology: Topology) -> Bool {
        topology.user(name)?.tags.contains("protected") ?? false
    }

    /// `warren user` sets `force`, because it stands in for `rabbitmqctl`, which can change protected users.
    private func checkProtection(of name: String, _ request: Request) async throws {
        guard request.query["force"] != "true", try await view.read({ Users.isProtected(name, in: $0.topology) }) else {
            return
        }
        throw HTTPError(.badRequest, message: "user '\(name)' has the tag 'protected'; use 'warren user' or force=true")
    }
}

extension UserRecord {
    /// Parses a user's JSON. Without `password` or `password_hash`, the user cannot log in with a password.
    init(name: String, _ body: JSON, rule: PasswordRule = .any) throws {
        let tags: [String]
        switch body["tags"] {
        case .string(let text)?:
            tags = text.split(separator: ",").map { $0.trimmingPrefix(while: \.isWhitespace) }.map { String($0) }
        case .array(let words)?: tags = words.compactMap(\.string)
        default: throw HTTPError(.badRequest, message: "tags_not_present")
        }
        let hash: PasswordHash?
        switch (try body.password("password"), try body.password("password_hash")) {
        case (let password?, nil):
            if let violation = rule.objection(to: password) { throw HTTPError(.badRequest, message: violation) }
            hash = PasswordHash(password: password, salt: .random(in: .min ... .max))
        case (nil, let text?) where !text.isEmpty:
            hash = PasswordHash(base64: text)
            let algorithm = body["hashing_algorithm"]?.string ?? hash?.algorithm.rawValue
            guard let hash, hash.algorithm.rawValue == algorithm else {
                throw HTTPError(
                    .badRequest,
                    message: "password_hash is not a base64-encoded salt and digest"
                        + (algorithm.map { " for \($0)" } ?? ""))
            }
        case (nil, _): hash = nil
        case (_?, _?): throw HTTPError(.badRequest, message: "both_password_and_password_hash_are_provided")
        }
        self.init(name: name, passwordHash: hash, tags: tags)
    }
}

extension JSON {
    /// Returns an optional password or hash field. Throws 400 if it is not a string.
    fileprivate func password(_ key: String) throws -> String? {
        switch self[key] {
        case nil, .null?: nil
        case _?: try text(of: key)
        }
    }
}

/// A user in RabbitMQ's JSON.
package struct UserView: ResponseEncodable, Sendable {
    package var name: String
    package var password_hash: String
    package var hashing_algorithm: String
    package var tags: [String]
    package var limits: JSON

    package init(_ record: UserRecord, _ topology: Topology) {
        name = record.name
        password_hash = record.passwordHash?.base64 ?? ""
        hashing_algorithm = (record.passwordHash?.algorithm ?? .sha256).rawValue
        tags = record.tags
        limits = JSON(topology.limits(of: .user(record.name)))
    }
}
