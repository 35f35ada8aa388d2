import ManagementFormat

/// Saves and restores the positions of shovels in their streams, and the names that federation links use upstream.
struct LinkBackup {
    private static let path = ["warren", "link-states"]

    let client: ManagementClient

    /// Must be called before any message is saved. A position that is newer than the saved messages would skip some.
    func read() async throws -> [JSON]? { try await fetchLinkStates()["links"]?.array }

    private func fetchLinkStates() async throws -> JSON {
        try await client.retrying { try await client.get(LinkBackup.path) }
    }

    /// Invalidates the positions in streams that were deleted since `read`, because the same offsets may name other
    /// messages in the backup. Such a shovel starts again at the first message.
    func droppingStalePositions(_ links: [JSON]) async throws -> [JSON] {
        guard links.contains(where: { $0["stream"] != nil }) else { return links }
        let streams = Set((try await fetchLinkStates()["streams"]?.array ?? []).compactMap(\.string))
        return links.map { link in
            guard case .object(var members) = link, !streams.contains(link["stream"]?.string ?? "") else { return link }
            members["stream"] = nil
            return .object(members)
        }
    }

    /// - Parameters:
    ///   - links: nil for a backup without positions.
    ///   - parameters: the `parameters` of the backup's definitions.
    /// - Returns: a line for each shovel that does not resume at its old position.
    func restore(_ links: [JSON]?, parameters: [JSON]) async throws -> [String] {
        let savedLinkNames = Set((links ?? []).map { [$0["vhost"], $0["name"]] })
        let shovelsWithoutState = parameters.filter { $0["component"]?.string == "shovel" }.compactMap {
            shovel -> JSON? in
            guard let vhost = shovel["vhost"], let name = shovel["name"], !savedLinkNames.contains([vhost, name]) else {
                return nil
            }
            return ["vhost": vhost, "name": name, "complete": .bool(links != nil)]
        }
        var warnings: [String] = []
        for link in (links ?? []) + shovelsWithoutState {
            guard let warning = try await restore(link), let name = link["name"]?.string else { continue }
            let vhost = link["vhost"]?.string ?? ""
            let shovel = vhost.isEmpty ? "static shovel '\(name)'" : "shovel '\(name)' in vhost '\(vhost)'"
            warnings.append("\(shovel) \(warning)")
        }
        return warnings
    }

    private func restore(_ link: JSON) async throws -> String? {
        try await client.retrying { try await client.post(LinkBackup.path, link) }["warning"]?.string
    }
}
