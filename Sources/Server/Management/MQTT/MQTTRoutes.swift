import Gateway
import GatewayHost
import Hummingbird
import MQTT
import MQTTStore
import ManagementFormat
import NIOCore
import Primitives
import Replication
import Topology

/// `/api/warren/mqtt/…`: the MQTT stores with their sessions and retained messages.
///
/// Monitoring users see stores and sessions. Only administrators change them or read retained messages, because these
/// routes do not apply topic permissions.
struct MQTTRoutes {
    let view: NodeView

    /// An MQTT store without a leader must not delay the list for long.
    private static let summaryTimeout = TimeAmount.seconds(2)
    private static let retainedLimit = 1_000
    /// The response size in bytes after which no further retained messages are added.
    private static let retainedByteLimit = 4 << 20

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/mqtt") { _, context in
            try context.principal.checkMonitor()
            return try await stores()
        }
        let host = group.group("warren/mqtt/:vhost")
        host.get { _, context in try await describe(try await storeForMonitor(context)) }
        host.delete { _, context in
            guard let store = try await storeForAdministrator(context).record() else { throw HTTPError(.notFound) }
            try await view.propose { _ in .deleteQueue(vhost: store.vhost, name: store.name, expected: store.id) }
                .check()
            return Response(status: .noContent)
        }
        host.get("sessions") { request, context in
            try await sessions(in: try await storeForMonitor(context), try MQTTRoutes.selection(request.queryObject))
        }
        host.get("sessions/:client") { _, context in
            var selection = SessionSelection()
            selection.prefix = try MQTTRoutes.name(try context.part("client"))
            selection.isExact = true
            let page = try await sessions(in: try await storeForMonitor(context), selection)
            guard let session = page.items.first else { throw HTTPError(.notFound) }
            return session
        }
        host.delete("sessions/:client") { _, context in
            let command = MQTTStoreCommand.discard(
                clientID: try MQTTRoutes.name(try context.part("client")), stamp: nil)
            guard try await change(try await storeForAdministrator(context), command) == .done else {
                throw HTTPError(.notFound)
            }
            return Response(status: .noContent)
        }
        host.get("retained") { request, context in
            try await retained(in: try await storeForAdministrator(context), request.queryObject)
        }
        host.delete("retained") { request, context in
            let store = try await storeForAdministrator(context)
            guard let filter = request.queryObject["filter"]?.string else {
                throw HTTPError(.badRequest, message: "the 'filter' parameter is required")
            }
            return RetainedRemoval(removed: try await clearRetained(in: store, try MQTTRoutes.filter(filter)))
        }
    }

    private func storeForMonitor(_ context: ManagementContext) async throws -> MQTTStorePath {
        try context.principal.checkMonitor()
        return try await MQTTStorePath(view, context)
    }

    private func storeForAdministrator(_ context: ManagementContext) async throws -> MQTTStorePath {
        try context.principal.checkAdministrator()
        return try await MQTTStorePath(view, context)
    }

    /// Submits a command to an existing MQTT store. Returns nil instead of creating one.
    private func change(_ store: MQTTStorePath, _ command: MQTTStoreCommand) async throws -> MQTTStoreOutcome? {
        try await store.record() == nil ? nil : try await store.submit([command]).first
    }

    // MARK: Stores

    private func stores() async throws -> [MQTTStoreView] {
        let hosts = try await view.read { broker in
            broker.topology.virtualHosts.map(\.name).filter { broker.topology.mqttStore(vhost: $0) != nil }
        }
        var stores = try await withThrowingTaskGroup(of: MQTTStoreView.self) { group in
            for vhost in hosts { group.addTask { try await describe(MQTTStorePath(view, vhost: vhost)) } }
            return try await group.reduce(into: [MQTTStoreView]()) { $0.append($1) }
        }
        for index in stores.indices { stores[index].shared = nil }
        return stores.sorted { $0.vhost < $1.vhost }
    }

    private func describe(_ store: MQTTStorePath) async throws -> MQTTStoreView {
        let answer = try? await store.askWithoutMetadataSync(.summary, within: MQTTRoutes.summaryTimeout)
        var (storeView, group) = try await view.read { broker -> (MQTTStoreView, GroupID?) in
            var storeView = MQTTStoreView(vhost: store.vhost)
            guard let record = broker.topology.mqttStore(vhost: store.vhost) else { return (storeView, nil) }
            func name(_ node: NodeID) -> String { Nodes.name(of: node, in: broker.topology) }
            storeView.members = record.members.map(name)
            storeView.online = record.members.filter { broker.isOnline($0, for: record) }.map(name)
            storeView.leader = broker.leader(of: record.group).node.map(name)
            return (storeView, record.group)
        }
        guard let group else {
            storeView.add(MQTTStoreSummary())
            return storeView
        }
        guard case .summary(let summary) = answer else {
            storeView.state = "unavailable"
            storeView.leader = nil
            return storeView
        }
        storeView.state = "running"
        storeView.add(summary)
        let replicas = try await view.askAllNodes(MembersRequest(group: group.rawValue)).compactMap { $0 }
        if let leader = replicas.filter({ $0.state == "leader" }).max(by: { $0.term ?? 0 < $1.term ?? 0 }) {
            storeView.leader = leader.node
            storeView.term = leader.term
            storeView.last_index = leader.last
        }
        return storeView
    }

    // MARK: Sessions

    private static func selection(_ query: JSON) throws -> SessionSelection {
        var selection = SessionSelection()
        selection.prefix = try name(query["prefix"]?.string ?? "")
        selection.after = try name(query["after"]?.string ?? "")
        selection.limit = Int(min(try query.wholeNumber("count") ?? 100, UInt64(SessionSelection.maxLimit)))
        switch query["sort"]?.string ?? "client_id" {
        case "client_id": break
        case "queued_messages": selection.order = .mostMessages
        case "queued_bytes": selection.order = .mostBytes
        default: throw HTTPError(.badRequest, message: "'sort' must be client_id, queued_messages or queued_bytes")
        }
        return selection
    }

    private func sessions(
        in store: MQTTStorePath, _ selection: SessionSelection
    ) async throws -> MQTTPage<MQTTSessionView> {
        guard case .sessions(let sessions, let matching) = try await store.ask(.sessions(selection)) else {
            return MQTTPage(items: [], matching: 0)
        }
        let topology = try await view.read { $0.topology }
        let items = sessions.map { session in
            MQTTSessionView(
                session, node: session.node.map { Nodes.name(of: $0, in: topology) }, isDetailed: selection.isExact)
        }
        return MQTTPage(items: items, matching: matching)
    }

    // MARK: Retained messages

    /// Returns the number of removed messages. Each command is limited to a few milliseconds of work.
    private func clearRetained(in store: MQTTStorePath, _ filter: Bytes) async throws -> Int {
        var command = MQTTStoreCommand.clearRetainedPart(filter: filter, below: nil)
        var total = 0
        while true {
            switch try await change(store, command) {
            case .removedPart(let count, let rest)?:
                total += count
                command = .clearRetainedPart(filter: filter, below: rest)
            case .removed(let count)?: return total + count
            default: return total
            }
        }
    }

    /// Lists the messages oldest first.
    private func retained(in store: MQTTStorePath, _ query: JSON) async throws -> MQTTPage<RetainedMessageView> {
        let filters = try query["filter"]?.string.map { [try MQTTRoutes.filter($0)] } ?? []
        let count = Int(min(try query.wholeNumber("count") ?? 100, UInt64(MQTTRoutes.retainedLimit)))
        let options = try MessageRequest(showing: query)
        guard case .retained(let matches, var page) = try await store.ask(.retained(filters)) else {
            return MQTTPage(items: [], matching: 0)
        }
        var remainingIDs = matches.prefix(count).map(\.message)[...]
        var size = 0
        var items: [RetainedMessageView] = []
        while true {
            for case let message? in page.messages.prefix(remainingIDs.count) {
                items.append(RetainedMessageView(message, now: .now, options))
                size += items[items.count - 1].payload.utf8.count
            }
            remainingIDs = remainingIDs.dropFirst(page.messages.count)
            guard !remainingIDs.isEmpty, size < MQTTRoutes.retainedByteLimit,
                case .messages(let next) = try await store.ask(.messages(Array(remainingIDs)))
            else { return MQTTPage(items: items, matching: matches.count) }
            page = next
        }
    }

    /// - Throws: 400 for text that MQTT cannot carry.
    private static func name(_ text: String) throws -> Bytes {
        let bytes = Bytes(text)
        guard bytes.count <= UInt16.max, bytes.withUnsafeBytes({ MQTTText.isValid($0, isName: true) }) else {
            throw HTTPError(.badRequest, message: "an MQTT name has at most 65,535 bytes and no control characters")
        }
        return bytes
    }

    private static func filter(_ text: String) throws -> Bytes {
        let filter = try name(text)
        if let problem = filter.withUnsafeBytes(Topic.problem(inFilter:)) {
            throw HTTPError(.badRequest, message: "invalid topic filter: \(problem)")
        }
        return filter
    }
}
