import Foundation
import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
import NodeRuntime
import Primitives
package import Topology

/// `/api/vhosts`, and `/api/whoami`.
struct VirtualHosts {
    let view: NodeView
    var sessionMinutes: UInt32?

    private struct WhoAmIView: ResponseEncodable {
        var name: String
        var tags: [String]
        var is_internal_user: Bool
        var login_session_timeout: UInt32?
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("whoami") { _, context in
            let principal = context.principal
            return WhoAmIView(
                name: principal.name, tags: principal.tags, is_internal_user: principal.grants == .stored,
                login_session_timeout: sessionMinutes)
        }
        group.get("vhosts") { request, context in
            let topology = try await view.read { $0.topology }
            let records = topology.virtualHosts.filter { context.principal.sees(vhost: $0.name, in: topology) }
            return try await view.sampled(.virtualHost, for: request) { _ in try await describe(records) }
        }
        group.get("vhosts/:vhost") { request, context in
            let name = try context.part("vhost")
            let record = try VirtualHosts.find(name, context.principal, try await view.read { $0.topology })
            return try await view.sampled(.virtualHost, for: request) { _ in try await describe([record])[0] }
        }
        group.put("vhosts/:vhost") { request, context in
            let name = try context.part("vhost")
            try context.principal.checkAdministrator()
            let body = try await request.json(context)
            let isTraced = try body.flag("tracing")
            let current = try await view.read { $0.topology.virtualHost(name) }
            // Fields that the body omits keep their latest values, even under concurrent updates.
            try await view.proposeWithRetry {
                let current = $0.topology.virtualHost(name)
                return ConditionalChange(
                    basis: .virtualHost(name: name, current),
                    command: .putVirtualHost(try VirtualHostRecord(name, body, current)))
            }.check()
            if let tags = body["tags"] { try await set(tags: tags, of: name) }
            if let isTraced { try await set(Topology.copiedVirtualHostsParameter, of: name, isTraced) }
            if current == nil && context.principal.grants == .stored {
                // As in RabbitMQ, a stored user who creates a virtual host may use it.
                let user = context.principal.name
                try await view.propose { _ in
                    .setPermissions(user: user, vhost: name, configure: ".*", write: ".*", read: ".*")
                }.check()
            }
            return Response.changed(isNew: current == nil)
        }
        for (method, isProtected) in [(HTTPRequest.Method.post, true), (.delete, false)] {
            group.on("vhosts/:vhost/deletion/protection", method: method) { _, context in
                try context.principal.checkAdministrator()
                let name = try await view.virtualHost(context).name
                try await set(Topology.protectedVirtualHostsParameter, of: name, isProtected)
                return Response.changed(isNew: false)
            }
        }
        // Starting is a no-op, because every virtual host runs on all nodes.
        group.post("vhosts/:vhost/start/:node") { _, context in
            try context.principal.checkAdministrator()
            _ = try await view.virtualHost(context)
            return Response.changed(isNew: false)
        }
        group.delete("vhosts/:vhost") { _, context in
            let name = try context.part("vhost")
            try context.principal.checkAdministrator()
            let protectionParameter = Topology.protectedVirtualHostsParameter
            try await view.proposeWithRetry { broker in
                guard broker.topology.virtualHost(name) != nil else { throw HTTPError(.notFound) }
                guard !broker.topology.containsName(name, in: protectionParameter) else {
                    throw HTTPError(
                        .preconditionFailed,
                        message: "Refusing to delete virtual host '\(name)' because it is protected from deletion")
                }
                return ConditionalChange(
                    basis: .parameter(name: protectionParameter, broker.topology.parameter(protectionParameter)?.value),
                    command: .deleteVirtualHost(name))
            }.check()
            // A later virtual host of the same name must not inherit this one's settings.
            for change in try await view.read({ KeptDefinitions(in: $0.topology).removal(of: name) }) {
                try await view.propose { _ in change }.check()
            }
            if try await view.read({ $0.topology.containsName(name, in: Topology.copiedVirtualHostsParameter) }) {
                try await set(Topology.copiedVirtualHostsParameter, of: name, false)
            }
            return Response.changed(isNew: false)
        }
    }

    /// - Parameter tagsJSON: the tags, as an array or a comma-separated string.
    private func set(tags tagsJSON: JSON, of vhost: String) async throws {
        let words =
            tagsJSON.array?.compactMap(\.string) ?? tagsJSON.string?.split(separator: ",").map(String.init) ?? []
        let tags = words.map { $0.trimmingCharacters(in: .whitespaces) }.filter { !$0.isEmpty }
        var members = KeptDefinitions(in: try await view.read { $0.topology }).members(of: vhost)
        let value: JSON? = tags.isEmpty ? nil : .array(tags.map { .string($0) })
        guard members["tags"] != value else { return }
        members["tags"] = value
        let command = KeptDefinitions.members(members, of: vhost)
        try await view.propose { _ in command }.check()
    }

    /// Adds a virtual host to, or removes it from, the list in a global parameter.
    private func set(_ parameter: String, of vhost: String, _ isOn: Bool) async throws {
        try await view.proposeWithRetry { broker in
            let others = broker.topology.names(in: parameter).filter { !$0.hasSameBytes(as: vhost) }
            let names = (others + (isOn ? [vhost] : [])).sorted().map { TopologyValue.string($0) }
            return ConditionalChange(
                basis: .parameter(name: parameter, broker.topology.parameter(parameter)?.value),
                command: .setParameter(name: parameter, names.isEmpty ? nil : .list(names)))
        }.check()
    }

    /// - Throws: 401 if the user may not see the virtual host, whether or not it exists; else 404 if it is missing.
    static func find(_ name: String, _ principal: Principal, _ broker: NodeBroker) throws -> VirtualHostRecord {
        try find(name, principal, broker.topology)
    }

    static func find(_ name: String, _ principal: Principal, _ topology: Topology) throws -> VirtualHostRecord {
        guard principal.sees(vhost: name, in: topology) else { throw Refusals.accessRefused }
        guard let record = topology.virtualHost(name) else { throw HTTPError(.notFound) }
        return record
    }

    private func describe(_ records: [VirtualHostRecord]) async throws -> [JSON] {
        let messages = try await view.messagesOfVirtualHosts()
        let keptDefinitions = KeptDefinitions(in: try await view.read { $0.topology })
        return try await view.mapInTimeSlices(records) { record, broker in
            VirtualHosts.describe(record, tags: keptDefinitions.members(of: record.name)["tags"]?.array ?? [], broker)
        }.map { host in
            let counts = messages[Bytes(host.name)] ?? HeldMessages()
            let zeros = ["recv_oct", "send_oct"].map { CountWithRate(name: $0, count: 0, rate: 0) }
            return try JSON(of: host).adding(counts.lengths).adding(JSON(summing: zeros + (counts.bytes ?? [])))
                .adding(["message_stats": counts.messageStatistics])
        }
    }

    private static func describe(_ record: VirtualHostRecord, tags: [JSON], _ broker: NodeBroker) -> VirtualHostView {
        var view = VirtualHostView(record)
        view.tags = tags.compactMap(\.string)
        if let type = broker.loop?.declarer.defaultQueueType(in: record.name) {
            view.default_queue_type = type.rawValue
        }
        view.tracing = broker.topology.containsName(record.name, in: Topology.copiedVirtualHostsParameter)
        view.protected_from_deletion = broker.topology.containsName(
            record.name, in: Topology.protectedVirtualHostsParameter)
        for node in broker.topology.nodes {
            view.cluster_state[node.name] = broker.isUp(node.id) ? "running" : "stopped"
        }
        view.metadata = [
            "description": .string(view.description), "tags": .array(view.tags.map { .string($0) }),
            "default_queue_type": .string(view.default_queue_type),
            "protected_from_deletion": .bool(view.protected_from_deletion),
        ]
        return view
    }
}

extension NodeView {
    /// Returns the path's virtual host and the metadata in which it was found. Throws like `VirtualHosts.find`.
    func virtualHost(_ context: ManagementContext) async throws -> (name: String, topology: Topology) {
        let name = try context.part("vhost")
        let topology = try await read { $0.topology }
        _ = try VirtualHosts.find(name, context.principal, topology)
        return (name, topology)
    }

    /// Like `virtualHost(_:)`, but accepts a missing virtual host, for routes that then return an empty list.
    func virtualHostFilter(_ context: ManagementContext) async throws -> (name: String, topology: Topology) {
        let name = try context.part("vhost")
        let topology = try await read { $0.topology }
        guard context.principal.sees(vhost: name, in: topology) else { throw Refusals.accessRefused }
        return (name, topology)
    }
}

extension JSON {
    fileprivate func adding(_ other: JSON) -> JSON {
        guard case .object(let members) = self, case .object(let otherMembers) = other else { return self }
        return .object(members.merging(otherMembers) { $1 })
    }
}

extension Topology {
    /// The strings in a global parameter whose value is a list.
    fileprivate func names(in parameter: String) -> [String] {
        guard case .list(let names)? = self.parameter(parameter)?.value else { return [] }
        return names.compactMap { if case .string(let name) = $0 { name } else { nil } }
    }

    fileprivate func containsName(_ name: String, in parameter: String) -> Bool {
        names(in: parameter).contains { $0.hasSameBytes(as: name) }
    }
}

extension VirtualHostRecord {
    /// Parses a virtual host's JSON. Omitted fields keep their values from `current`.
    init(_ name: String, _ body: JSON, _ current: VirtualHostRecord?) throws {
        self = current ?? VirtualHostRecord(name: name)
        if let description = body["description"]?.string { text = description }
        switch body["default_queue_type"] ?? body["defaultqueuetype"] {
        case nil, .null?, "undefined"?: break
        case ""?: throw HTTPError(.badRequest, message: "default_queue_type must not be an empty string")
        case .string(let type)? where QueueType(rawValue: type) != nil: defaultQueueType = type
        case let other?: throw HTTPError(.badRequest, message: "\(other.text) is not a valid queue type")
        }
    }
}

/// A virtual host in RabbitMQ's JSON, without its statistics.
package struct VirtualHostView: ResponseEncodable, Sendable {
    package var name: String
    package var description: String
    package var tags: [String] = []
    package var default_queue_type: String
    package var tracing = false
    package var protected_from_deletion = false
    /// Repeats several top-level fields, because RabbitMQ's tools read them from `metadata`.
    package var metadata: JSON?
    package var cluster_state: [String: String] = [:]

    package init(_ record: VirtualHostRecord) {
        name = record.name
        description = record.text
        default_queue_type = record.defaultQueueType.isEmpty ? "undefined" : record.defaultQueueType
    }
}
