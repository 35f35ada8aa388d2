import Gateway
import GatewayHost
import Links
import Primitives
import Topology

/// The shovels and federation links that the reachable nodes report as failed.
struct FailedLinks: Encodable, Sendable {
    var shovels: Int
    var federation_links: Int

    /// Returns nil if no link has failed in the virtual hosts that the user can see.
    init?(_ view: NodeView, for principal: Principal, within timeout: Interval) async throws {
        let topology = try await view.read { $0.topology }
        guard topology.parameter(LinkParameter.placementKey) != nil else { return nil }
        let failed = Set(try await view.askAllNodes(FailedLinksRequest(), within: timeout).joined()).filter {
            principal.sees(vhost: $0.vhost, in: topology)
        }
        guard !failed.isEmpty else { return nil }
        shovels = failed.count { $0.kind == .shovel }
        federation_links = failed.count - shovels
    }
}

struct FailedLinksRequest: NodeRequest {
    static let name = "failed-links"

    func answer(_ view: NodeView) async throws -> [LinkID] {
        try await view.read { $0.linkStatuses.filter { $0.state == .failed }.map(\.id) }
    }
}
