import Gateway
import GatewayHost
import Hummingbird
import Links
import ManagementFormat
import Topology

/// `/api/warren/link-states`: the `SavedLinkState`s, for `warren backup` and `warren restore`.
///
/// `GET` returns them as `links`, and the identities of the cluster's queues and streams as `streams`. A `POST` of one
/// link restores it and may return a `warning`. It can be repeated.
struct LinkBackupRoutes {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/link-states") { _, context in
            try context.principal.checkAdministrator()
            try await view.refresh()
            return LinkBackupRoutes.list(try await view.read { $0.topology })
        }
        group.post("warren/link-states") { request, context in
            try context.principal.checkAdministrator()
            return try await restore(try await request.json(context, valueLimit: view.valueLimit()))
        }
    }

    private static func list(_ topology: Topology) -> JSON {
        let links = SavedLinkState.all(in: topology).map { state -> JSON in
            var members: [String: JSON] = ["state": JSON(state.value ?? TopologyValue.void)]
            members["stream"] = state.localStream.map { JSON.string("\($0)") }
            switch state.owner {
            case .shovel(let vhost, let name):
                members["vhost"] = .string(vhost)
                members["name"] = .string(name)
            case .exchangeLink(let key): members["key"] = .string(key)
            }
            return .object(members)
        }
        let streams = topology.groups.map { JSON.string("\($0.streamIdentity)") }
        return ["links": .array(links), "streams": .array(streams)]
    }

    private func restore(_ link: JSON) async throws -> JSON {
        let owner: SavedLinkState.Owner
        if let key = link["key"]?.string {
            owner = .exchangeLink(key: key)
        } else if let vhost = link["vhost"]?.string, let name = link["name"]?.string {
            owner = .shovel(vhost: vhost, name: name)
        } else {
            throw HTTPError(.badRequest, message: "either 'key', or 'vhost' and 'name' are required")
        }
        let stream = (link["stream"]?.string).flatMap { UInt64($0) }
        let state = SavedLinkState(owner, value: link["state"]?.topologyValue, localStream: stream)
        try await view.refresh()
        let topology = try await view.read { $0.topology }
        let isComplete = link["complete"]?.bool ?? false
        switch state.restoration(in: topology, isComplete: isComplete, pass: .random(in: 0...UInt64.max)) {
        case .nothing: break
        case .warn(let text): return ["warning": .string(text)]
        case .store(let command):
            let outcome = try await view.propose { _ in command }
            guard outcome != .stale else { throw HTTPError(.serviceUnavailable, message: "the link has just changed") }
            try outcome.check()
        }
        return [:]
    }
}
