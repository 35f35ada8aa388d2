import Gateway
import GatewayHost
import Links
import ManagementFormat
import Primitives
import Topology

extension FailedLinks {
    /// Returns nil if no link has failed in the virtual hosts that the user can see.
    init?(_ view: NodeView, for principal: Principal, within timeout: Interval) async throws {
        let topology = try await view.read { $0.topology }
        guard topology.parameter(LinkParameter.placementKey) != nil else { return nil }
        let failed = Set(try await view.askAllNodes(FailedLinksRequest(), within: timeout).joined()).filter {
            principal.sees(vhost: $0.vhost, in: topology)
        }
        guard !failed.isEmpty else { return nil }
        let shovels = failed.count { $0.kind == .shovel }
        self.init(shovels: shovels, federationLinks: failed.count - shovels)
    }
}

struct FailedLinksRequest: NodeRequest {
    static let name = "failed-links"

    func answer(_ view: NodeView) async throws -> [LinkID] {
        try await view.read { $0.linkStatuses.filter { $0.state == .failed }.map(\.id) }
    }
}
