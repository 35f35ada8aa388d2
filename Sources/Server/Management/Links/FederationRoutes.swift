import Gateway
import GatewayHost
import Hummingbird
import Links
import ManagementFormat
import Primitives
import Topology

/// `/api/federation-links`: the status of the cluster's federation links. `/api/federation-upstreams`: the upstreams
/// that they use. No answer contains credentials.
struct FederationRoutes {
    let view: NodeView

    private struct Upstream: ResponseEncodable {
        var vhost: String
        var name: String
        var state: String
        var reason: String?
        var value: JSON
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("federation-links") { _, context in try await links(context) }
        group.get("federation-links/:vhost") { _, context in try await links(context) }
        group.get("federation-links/state/down") { _, context in try await links(context, areDown: true) }
        group.get("federation-links/:vhost/state/down") { _, context in try await links(context, areDown: true) }
        // The node in the path is ignored, because the link may have moved since the client listed it.
        group.delete("federation-links/vhost/:vhost/:id/:node/restart") { _, context in
            let vhost = try context.part("vhost")
            let id = try context.part("id")
            let principal = context.principal
            try principal.checkPolicymaker()
            try await view.read { try principal.checkPolicies(vhost: vhost, $0) }
            let plans = FederationRoutes.plans(vhost: vhost, try await view.read { $0.topology })
            guard let plan = plans.first(where: { $0.id.digest == id }) else { throw HTTPError(.notFound) }
            return try await view.restart(plan.id, isPaused: plan.isPaused)
        }
        group.get("federation-upstreams") { _, context in try await upstreams(context) }
        group.get("federation-upstreams/:vhost") { _, context in try await upstreams(context) }
        LinkChanges(view: view).addPauseRoutes(for: .upstream, at: "federation-upstreams", to: group)
    }

    /// Returns the metadata, and the virtual host that the path names, if any.
    private func scope(_ context: ManagementContext) async throws -> (Topology, vhost: String?) {
        let topology = try await view.read { $0.topology }
        guard context.parameters.get("vhost") != nil else { return (topology, nil) }
        return (topology, try VirtualHosts.find(try context.part("vhost"), context.principal, topology).name)
    }

    private func upstreams(_ context: ManagementContext) async throws -> [Upstream] {
        let principal = context.principal
        if !principal.isMonitorOrAdmin { try principal.checkPolicymaker() }
        let (topology, vhost) = try await scope(context)
        return StoredLink.all(in: topology).filter {
            $0.id.component == .upstream && principal.sees(vhost: $0.id.vhost, in: topology)
                && vhost?.hasSameBytes(as: $0.id.vhost) ?? true
        }.map {
            Upstream(
                vhost: $0.id.vhost, name: $0.id.name, state: $0.isPaused ? "paused" : "active",
                reason: $0.reasonForPause, value: $0.redactedView.value)
        }
    }

    private static func plans(vhost: String?, _ topology: Topology) -> [LinkPlan] {
        LinkPlan.all(in: topology).filter { $0.id.kind != .shovel && vhost?.hasSameBytes(as: $0.id.vhost) ?? true }
    }

    private func links(_ context: ManagementContext, areDown: Bool = false) async throws -> JSON {
        try context.principal.checkMonitor()
        let (topology, vhost) = try await scope(context)
        let plans = FederationRoutes.plans(vhost: vhost, topology)
        guard !plans.isEmpty else { return [] }
        let reports = try await LinkReports(view, vhost: vhost, ofShovels: false)
        let links = plans.compactMap { plan -> JSON? in
            let report = reports.report(on: plan.id, isPaused: plan.isPaused)
            guard !areDown || [.failed, .paused].contains(report.status.state) else { return nil }
            return FederationRoutes.describe(plan, report)
        }
        return .array(links)
    }

    private static func describe(_ plan: LinkPlan, _ report: LinkReport) -> JSON {
        let id = plan.id
        let status = report.status
        var members = report.members
        members["id"] = .string(id.digest)
        members["type"] = .string(id.kind.rawValue)
        members[id.kind.rawValue] = .string(id.name)
        members["upstream"] = .string(id.upstream)
        members["upstream_\(id.kind.rawValue)"] = .string(id.source)
        if case .federation(let upstream) = plan.definition, id.kind == .queue {
            members["consumer_tag"] = .string(upstream.consumerTag ?? "federation-link-\(id.upstream)")
        }
        members["status"] = .string(status.state.federationStateName)
        if status.state == .failed { members["error"] = .string(status.reason ?? "") }
        members["uri"] = .string(status.sourceURI)
        return .object(members)
    }
}

extension LinkID {
    /// The eight hexadecimal digits that name a federation link in the API. They are the same on every node.
    fileprivate var digest: String {
        var writer = ByteWriter()
        for part in [kind.rawValue, vhost, name, upstream, source] { writer.writeLengthPrefixed(part) }
        let digits = String(writer.withUnsafeBytes { CRC32C.checksum($0) }, radix: 16)
        return String(repeating: "0", count: 8 - digits.count) + digits
    }
}
