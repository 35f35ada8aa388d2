import Gateway
import GatewayHost
import Hummingbird
import Links
import ManagementFormat
import NodeRuntime
import Topology

/// Sets, pauses, resumes and deletes the definitions of shovels and federation.
struct LinkChanges {
    let view: NodeView

    /// The maximum number of attempts at a change that conflicts with another node's change of the same definition.
    private static let maxAttempts = 100

    /// Stores a definition. This replaces, and thereby starts, an inactive imported definition of the same name.
    ///
    /// - Parameter isPaused: nil to keep the current state.
    func put(_ id: LinkName, _ json: JSON, isPaused: Bool?, by principal: Principal) async throws -> Response {
        guard json.hasValidKeyLengths else { throw Refusals.validationFailed("a key is longer than 255 bytes") }
        let value = json.topologyValue
        // The URIs may name virtual hosts other than the one in the path.
        try await view.authorizeVirtualHosts(for: principal)
        let configuration = try await configuration()
        return try await change(id, by: principal) { topology, storedLink in
            try LinkChanges.checkStart(id, value, by: principal, configuration, in: topology)
            let isPaused = isPaused ?? storedLink?.parameter?.isPaused ?? false
            let commands = LinkChanges.commandsToStore(
                id, value, isPaused: isPaused, user: principal.name, in: topology)
            return (commands, storedLink == nil)
        }
    }

    /// Adds `PREFIX/VHOST/NAME/pause` and `PREFIX/VHOST/NAME/resume`.
    func addPauseRoutes(
        for component: LinkParameter.Component, at prefix: String, to group: RouterGroup<ManagementContext>
    ) {
        for (verb, isPaused) in [("pause", true), ("resume", false)] {
            group.put(RouterPath("\(prefix)/:vhost/:name/\(verb)")) { _, context in
                try await setPaused(isPaused, try LinkName(component, context), by: context.principal)
            }
        }
    }

    private func setPaused(_ isPaused: Bool, _ id: LinkName, by principal: Principal) async throws -> Response {
        if !isPaused { try await view.authorizeVirtualHosts(for: principal) }
        let configuration = try await configuration()
        return try await change(id, by: principal) { topology, link in
            guard let link else { throw HTTPError(.notFound) }
            if isPaused && link.isPaused { return ([], false) }
            // Starting another user's link needs the same access as creating it.
            if !isPaused { try LinkChanges.checkStart(id, link.value, by: principal, configuration, in: topology) }
            let user = link.parameter?.user ?? principal.name
            return (LinkChanges.commandsToStore(id, link.value, isPaused: isPaused, user: user, in: topology), false)
        }
    }

    /// - Parameter check: receives the definition, or nil if there is none, and may refuse the request.
    func delete(
        _ id: LinkName, by principal: Principal, check: @escaping @Sendable (StoredLink?) throws -> Void
    ) async throws -> Response {
        try await change(id, by: principal) { topology, storedLink in
            try check(storedLink)
            return (
                LinkChanges.commandsToRemoveKept(id, in: topology) + [storedLink?.parameter?.removal].compactMap { $0 },
                false
            )
        }
    }

    /// Imports a definition. The link starts only if the cluster has no definition of that name.
    ///
    /// - Returns: a note for the import's report, if a valid definition does not take effect or an invalid one is not
    ///   stored.
    func importLink(_ link: ImportedLink) async throws -> String? {
        try await apply { topology -> ([TopologyCommand], String?) in
            let id = link.id
            let storedLink = StoredLink.find(link.id, in: topology)
            let keepCommands = [KeptDefinitions.parameter(id.parameter(link.value))]
            guard link.isValid else {
                return storedLink?.parameter == nil
                    ? (keepCommands, nil) : ([], "the existing definition stays in effect")
            }
            guard topology.virtualHost(id.vhost) != nil else {
                return (keepCommands, "has no effect, because the virtual host does not exist")
            }
            if let storedLink, storedLink.parameter == nil {
                let note = "stays paused, because it was stored before this cluster could run it; resume it to start it"
                return (storedLink.value == link.value ? [] : keepCommands, id.component == .upstreamSet ? nil : note)
            }
            let isPaused = storedLink?.isPaused ?? link.isPaused
            return (LinkChanges.commandsToStore(id, link.value, isPaused: isPaused, user: link.user, in: topology), nil)
        }
    }

    // MARK: Checks

    private func configuration() async throws -> BrokerConfiguration {
        guard let configuration = try await view.read({ $0.loop?.configuration }) else {
            throw HTTPError(.serviceUnavailable)
        }
        return configuration
    }

    /// Refuses a definition that is invalid, or that would give the user access to something that they lack.
    private static func checkStart(
        _ id: LinkName, _ value: TopologyValue, by principal: Principal, _ configuration: BrokerConfiguration,
        in topology: Topology
    ) throws {
        if let problem = id.problem(with: value) { throw Refusals.validationFailed(problem) }
        let author = principal.grants == .stored ? principal.name : nil
        for uri in try id.uris(in: value) where !principal.isAdministrator {
            if let reason = uri.refusal(ofAuthor: author, configuration, topology) {
                throw Refusals.validationFailed(reason)
            }
        }
        for uri in try id.uris(in: value) where uri.host == nil {
            let vhost = uri.vhost ?? (id.component == .shovel ? "/" : id.vhost)
            if principal.isAdministrator && topology.virtualHost(vhost) == nil {
                throw Refusals.validationFailed("a URI names the vhost '\(vhost)', which does not exist")
            }
            guard principal.mayEnter(vhost, topology) else {
                guard !principal.hasBackendFailed else { throw Refusals.backendUnavailable }
                throw Refusals.validationFailed("user '\(principal.name)' may not connect to vhost '\(vhost)'")
            }
            // A local URI with a user and no password runs as that stored user.
            if let user = uri.user, uri.password == nil, !principal.isStoredUser(user), !principal.isAdministrator {
                throw Refusals.validationFailed("a URI that names another user needs that user's password")
            }
        }
    }

    // MARK: Commands

    /// Returns the commands that make a definition a `LinkParameter`; none if that would change nothing.
    private static func commandsToStore(
        _ id: LinkName, _ value: TopologyValue, isPaused: Bool, user: String, in topology: Topology
    ) -> [TopologyCommand] {
        let previous = topology.linkParameter(id.component, vhost: id.vhost, name: id.name)
        var next = LinkParameter(
            id.component, vhost: id.vhost, name: id.name, value: value,
            token: previous?.token ?? .random(in: 1...UInt64.max), isPaused: isPaused && id.component != .upstreamSet,
            user: user)
        next.hasStarted = next.hasStarted || previous?.hasStarted == true
        let isUnchanged = previous?.value == value && previous?.isPaused == next.isPaused
        var commands = (isUnchanged ? [] : [next.put(replacing: previous)]) + commandsToRemoveKept(id, in: topology)
        guard id.component == .upstream, !isPaused else { return commands }
        // Policies may reach the upstream only through a set, and sets cannot be resumed by themselves.
        for set in StoredLink.kept(in: topology) where set.isSet(containing: id) {
            commands += commandsToStore(set.id, set.value, isPaused: false, user: user, in: topology)
        }
        return commands
    }

    private static func commandsToRemoveKept(_ id: LinkName, in topology: Topology) -> [TopologyCommand] {
        KeptDefinitions.find(id.parameter(.void), in: topology).map { [KeptDefinitions.removal(of: $0)] } ?? []
    }

    /// Makes a change for a policymaker of the definition's virtual host.
    private func change(
        _ id: LinkName, by principal: Principal,
        _ build: @escaping @Sendable (Topology, StoredLink?) throws -> ([TopologyCommand], isNew: Bool)
    ) async throws -> Response {
        try principal.checkPolicymaker()
        // Outdated metadata could make the change look unnecessary.
        try await view.refresh()
        try await view.read { try principal.checkPolicies(vhost: id.vhost, $0) }
        let isNew = try await apply { topology -> ([TopologyCommand], Bool) in
            try build(topology, StoredLink.find(id, in: topology))
        }
        return .changed(isNew: isNew)
    }

    /// Proposes commands in order, and builds them again if the metadata have changed in between.
    private func apply<Value: Sendable>(
        _ build: @escaping @Sendable (Topology) throws -> ([TopologyCommand], Value)
    ) async throws -> Value {
        try await view.changeSerializer.perform { [view] in
            attempt: for _ in 0..<LinkChanges.maxAttempts {
                let (commands, value) = try build(try await view.read { $0.topology })
                for command in commands {
                    let outcome = try await view.propose { _ in command }
                    if outcome == .stale { continue attempt }
                    try outcome.check()
                }
                return value
            }
            throw HTTPError(.serviceUnavailable, message: "the definition keeps changing through other nodes")
        }
    }
}

extension StoredLink {
    fileprivate func isSet(containing upstream: LinkName) -> Bool {
        guard id.component == .upstreamSet, id.vhost.hasSameBytes(as: upstream.vhost), id.problem(with: value) == nil
        else { return false }
        return JSON(value).array?.contains { $0["upstream"]?.string == upstream.name } ?? false
    }
}
