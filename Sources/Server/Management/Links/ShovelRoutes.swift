import Gateway
import GatewayHost
import HTTPTypes
import Hummingbird
import Links
import ManagementFormat
import StreamLog
import Topology

/// `/api/shovels`: lists and controls the cluster's shovels. No response contains credentials.
struct ShovelRoutes {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("shovels") { _, context in try await list(vhost: nil, context.principal) }
        group.get("shovels/:vhost") { _, context in try await list(vhost: try context.part("vhost"), context.principal)
        }
        group.get("shovels/vhost/:vhost/:name") { _, context in
            try context.principal.checkMonitor()
            return try await find(try LinkName(.shovel, context)).redactedView
        }
        // As in RabbitMQ, a shovel that does not exist counts as deleted.
        group.delete("shovels/vhost/:vhost/:name") { _, context in
            try await LinkChanges(view: view).delete(try LinkName(.shovel, context), by: context.principal) { link in
                guard let link, (try? ShovelDefinition(link.value))?.isInternal == true else { return }
                throw HTTPError(.methodNotAllowed, message: "the shovel is protected; delete its parameter instead")
            }
        }
        group.delete("shovels/vhost/:vhost/:name/restart") { _, context in
            let id = try LinkName(.shovel, context)
            let principal = context.principal
            try principal.checkPolicymaker()
            try await view.read { try principal.checkPolicies(vhost: id.vhost, $0) }
            let isPaused = try await find(id).isPaused
            return try await view.restart(LinkID(.shovel, vhost: id.vhost, name: id.name), isPaused: isPaused)
        }
        for prefix in ["shovels", "shovels/vhost"] {
            LinkChanges(view: view).addPauseRoutes(for: .shovel, at: prefix, to: group)
        }
    }

    private func find(_ id: LinkName) async throws -> StoredLink {
        guard let storedLink = StoredLink.find(id, in: try await view.read { $0.topology }) else {
            throw HTTPError(.notFound)
        }
        return storedLink
    }

    private func list(vhost: String?, _ principal: Principal) async throws -> JSON {
        try principal.checkMonitor()
        let topology = try await view.read { $0.topology }
        if let vhost { _ = try VirtualHosts.find(vhost, principal, topology) }
        let shovels = (StoredLink.staticShovels(in: topology) + StoredLink.all(in: topology)).filter {
            $0.id.component == .shovel && vhost?.hasSameBytes(as: $0.id.vhost) ?? true
        }
        guard !shovels.isEmpty else { return [] }
        let reports = try await LinkReports(view, vhost: vhost, ofShovels: true)
        let waits = try await lostOffsetWaits(of: shovels, in: topology)
        return .array(shovels.map { ShovelRoutes.describe($0, reports, wait: waits[$0.id]) })
    }

    /// Finds the shovels that are stuck at lost offsets of a local stream. Their links see only an idle source.
    private func lostOffsetWaits(of shovels: [StoredLink], in topology: Topology) async throws -> [LinkName: String] {
        var positions: [LinkName: (source: QueueRecord, offset: UInt64)] = [:]
        for shovel in shovels where !shovel.isPaused {
            positions[shovel.id] = shovel.parameter.flatMap { StoredShovel($0, in: topology)?.localPosition }
        }
        guard !positions.isEmpty else { return [:] }
        let holdings = try await view.streamHoldings(of: Array(Set(positions.values.map { $0.source.group })))
        return positions.compactMapValues { position -> String? in
            let offset = position.offset
            guard holdings[position.source.group]?.lost.contains(offset..<offset + 1) == true else { return nil }
            return "waits at offset \(offset), which no running replica has; see 'warren status'"
        }
    }

    private static func describe(_ shovel: StoredLink, _ reports: LinkReports, wait: String?) -> JSON {
        let id = LinkID(.shovel, vhost: shovel.id.vhost, name: shovel.id.name)
        var report = reports.report(on: id, isPaused: shovel.isPaused)
        if let reason = shovel.reasonForPause { report.status.reason = reason }
        if let wait, report.status.state == .running { report.status.reason = wait }
        let status = report.status
        var members = report.members
        members["name"] = .string(id.name)
        members["type"] = .string(id.shovelType)
        if id.isStatic { members["vhost"] = nil }
        members["state"] = .string(status.state.shovelStateName)
        if status.state.shovelStateName == "running" {
            let blockedStatuses: [LinkStatus.State: String] = [.refused: "flow", .blocked: "blocked"]
            members["blocked_status"] = .string(blockedStatuses[status.state] ?? "running")
        }
        // The link counts a message as moved when it acknowledges it, so RabbitMQ's two counts are the same here.
        let remaining = status.remaining.map { JSON.integer(Int64(clamping: $0)) } ?? "unlimited"
        members["remaining"] = remaining
        members["remaining_unacked"] = remaining
        if let definition = ShovelDefinition(stored: shovel.value, vhost: id.vhost) {
            for (name, text) in endpointFields(of: definition, status) { members[name] = text.map { JSON.string($0) } }
        }
        return .object(members)
    }

    private static func endpointFields(of shovel: ShovelDefinition, _ status: LinkStatus) -> [(String, String?)] {
        var endpointFields: [(String, String?)] = [
            ("src_protocol", shovel.sourceProtocol), ("dest_protocol", shovel.targetProtocol),
            ("src_uri", status.sourceURI.isEmpty ? shovel.sourceURIs.first?.redacted : status.sourceURI),
            ("dest_uri", status.targetURI.isEmpty ? shovel.targetURIs.first?.redacted : status.targetURI),
        ]
        switch shovel.source {
        case .queue(let name): endpointFields.append(("src_queue", name))
        case .exchange(let name, let key): endpointFields += [("src_exchange", name), ("src_exchange_key", key)]
        case .address(let address): endpointFields.append(("src_address", address))
        }
        switch shovel.target {
        case .queue(let name): endpointFields.append(("dest_queue", name))
        case .exchange(let name, let key): endpointFields += [("dest_exchange", name), ("dest_exchange_key", key)]
        case .address(let address): endpointFields.append(("dest_address", address))
        }
        return endpointFields
    }
}
