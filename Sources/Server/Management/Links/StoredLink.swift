import Gateway
import Links
import ManagementFormat
package import Topology

/// Names a shovel, a federation upstream or an upstream set.
package struct LinkName: Hashable, Sendable {
    package var component: LinkParameter.Component
    package var vhost: String
    package var name: String

    /// Validates a definition for this name, and returns the URIs that it contains.
    func uris(in value: TopologyValue) throws(InvalidDefinition) -> [LinkURI] {
        switch component {
        case .shovel:
            let shovel = try ShovelDefinition(value)
            return shovel.sourceURIs + shovel.targetURIs
        case .upstream: return try UpstreamDefinition(value).uris
        case .upstreamSet:
            _ = try UpstreamSet(value)
            return []
        }
    }

    /// Returns why a definition cannot run under this name, without credentials; nil if it can.
    func problem(with value: TopologyValue) -> String? {
        guard (1...255).contains(name.utf8.count) else { return "the name must have between 1 and 255 bytes" }
        do {
            _ = try uris(in: value)
            return nil
        } catch {
            return "\(error)"
        }
    }

    func parameter(_ value: TopologyValue) -> ParameterView {
        ParameterView(vhost: vhost, component: component.rawValue, name: name, value: JSON(value))
    }
}

extension LinkName {
    /// Reads the virtual host and the name from a request's path.
    init(_ component: LinkParameter.Component, _ context: ManagementContext) throws {
        self.init(component: component, vhost: try context.part("vhost"), name: try context.part("name"))
    }
}

/// A definition as the API shows it: either a `LinkParameter`, or one of the ``KeptDefinitions``. A kept (imported but
/// inactive) definition has never run in this cluster, and counts as paused.
struct StoredLink: Sendable {
    let id: LinkName
    let value: TopologyValue
    /// The runnable parameter; nil for a definition that was imported but never activated.
    let parameter: LinkParameter?

    private init(_ parameter: LinkParameter) {
        id = LinkName(component: parameter.component, vhost: parameter.vhost, name: parameter.name)
        value = parameter.value
        self.parameter = parameter
    }

    private init?(kept: ParameterView) {
        guard let component = LinkParameter.Component(rawValue: kept.component) else { return nil }
        id = LinkName(component: component, vhost: kept.vhost, name: kept.name)
        value = kept.value.topologyValue
        parameter = nil
    }

    /// A `LinkParameter` hides a kept definition of the same name, which an interrupted resume can leave behind.
    static func find(_ id: LinkName, in topology: Topology) -> StoredLink? {
        guard id.vhost != StaticShovel.vhost else { return nil }
        if let parameter = topology.linkParameter(id.component, vhost: id.vhost, name: id.name) {
            return StoredLink(parameter)
        }
        return KeptDefinitions.find(id.parameter(.void), in: topology).flatMap { StoredLink(kept: $0) }
    }

    /// Returns all definitions except for static shovels, sorted by virtual host and name.
    static func all(in topology: Topology) -> [StoredLink] {
        let dynamic = topology.linkParameters.filter { $0.vhost != StaticShovel.vhost }
        return (dynamic.map { StoredLink($0) } + kept(in: topology)).sorted {
            ($0.id.vhost, $0.id.name, $0.id.component.rawValue) < ($1.id.vhost, $1.id.name, $1.id.component.rawValue)
        }
    }

    static func staticShovels(in topology: Topology) -> [StoredLink] {
        topology.linkParameters.filter { $0.vhost == StaticShovel.vhost }.map { StoredLink($0) }
    }

    static func kept(in topology: Topology) -> [StoredLink] {
        KeptDefinitions(in: topology).parameters.compactMap { StoredLink(kept: $0) }.filter {
            topology.virtualHost($0.id.vhost) != nil
                && topology.linkParameter($0.id.component, vhost: $0.id.vhost, name: $0.id.name) == nil
        }
    }

    var isPaused: Bool { parameter?.isPaused ?? true }

    /// Why a kept definition does not run; nil for any other.
    var reasonForPause: String? {
        guard parameter == nil else { return nil }
        return id.problem(with: value).map { "cannot run in Warren: \($0)" }
            ?? "stored before this cluster could run it; resume it to start it"
    }

    /// The parameter with its credentials. It is marked as paused only if an import would otherwise start it.
    var view: ParameterView {
        var view = id.parameter(value)
        let canRun = id.component != .upstreamSet && (parameter != nil || id.problem(with: value) == nil)
        if isPaused && canRun { view.paused = true }
        return view
    }

    var redactedView: ParameterView {
        var view = view
        view.value = JSON(value.redactingURIs)
        return view
    }
}

extension UnstartedLinks {
    /// Returns nil if the virtual hosts that the user can see have no unstarted shovels or upstreams.
    init?(in topology: Topology, for principal: Principal) {
        let kept = StoredLink.kept(in: topology).filter { principal.sees(vhost: $0.id.vhost, in: topology) }
        let shovels = kept.count { $0.id.component == .shovel }
        let upstreams = kept.count { $0.id.component == .upstream }
        guard shovels + upstreams > 0 else { return nil }
        self.init(shovels: shovels, upstreams: upstreams)
    }
}
