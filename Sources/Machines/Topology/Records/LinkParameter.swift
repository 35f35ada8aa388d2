import Primitives

/// The definition of a shovel, a federation upstream or an upstream set.
///
/// The metadata stores it as a global parameter with a reserved name, which the API does not list.
package struct LinkParameter: Hashable, Sendable {
    /// RabbitMQ's names for the kinds of definition.
    package enum Component: String, Hashable, Sendable, CaseIterable {
        case shovel
        case upstream = "federation-upstream"
        case upstreamSet = "federation-upstream-set"
    }

    /// The names of all global parameters that belong to links begin with this.
    private static let prefix = "internal_link_"
    /// The global parameter that says which nodes run the links.
    package static let placementKey = prefix + "placement"

    package var component: Component
    package var vhost: String
    package var name: String
    /// The definition as the user gave it, including the credentials in its URIs.
    package var value: TopologyValue
    /// A random number that is chosen when the definition is created and kept when it is changed. Queues recognize a
    /// link by it, so a link that is deleted and created again inherits nothing.
    package var token: UInt64
    package var isPaused: Bool
    /// False for a definition that has only ever been paused in this cluster. Resources named after it at the source
    /// may belong to the cluster from which it was copied.
    package var hasStarted: Bool
    package var user: String

    package init(
        _ component: Component, vhost: String, name: String, value: TopologyValue, token: UInt64,
        isPaused: Bool = false, user: String = ""
    ) {
        self.component = component
        self.vhost = vhost
        self.name = name
        self.value = value
        self.token = token
        self.isPaused = isPaused
        hasStarted = !isPaused
        self.user = user
    }

    fileprivate init?(_ parameter: GlobalParameter) {
        guard LinkParameter.isReserved(parameter.name), case .table(let fields) = parameter.value,
            case .string(let kind)? = fields["component"], let component = Component(rawValue: kind),
            case .string(let vhost)? = fields["vhost"], case .string(let name)? = fields["name"],
            case .int(let token)? = fields["token"], let value = fields["value"]
        else { return nil }
        self.init(
            component, vhost: vhost, name: name, value: value, token: UInt64(bitPattern: token),
            isPaused: fields["paused"] == .bool(true), user: fields["user"]?.text ?? "")
        hasStarted = fields["started"] == .bool(true)
    }

    /// Whether a global parameter belongs to links, so that users must not see or set it.
    package static func isReserved(_ name: String) -> Bool { name.utf8.starts(with: prefix.utf8) }

    /// The parameter's name. Hashing keeps it short, and SHA-256 keeps users from overwriting each other's definitions.
    fileprivate static func key(_ component: Component, vhost: String, name: String) -> String {
        var writer = ByteWriter()
        for part in [component.rawValue, vhost, name] { writer.writeLengthPrefixed(part) }
        return prefix + Base64.encode(PasswordAlgorithm.sha256.digest(writer.take().toArray()))
    }

    fileprivate var key: String { LinkParameter.key(component, vhost: vhost, name: name) }

    private var stored: TopologyValue {
        .table([
            "component": .string(component.rawValue), "vhost": .string(vhost), "name": .string(name), "value": value,
            "token": .int(Int64(bitPattern: token)), "paused": .bool(isPaused), "started": .bool(hasStarted),
            "user": .string(user),
        ])
    }

    /// The command that stores the definition. Its outcome is `stale` unless `previous` is still the stored one.
    package func put(replacing previous: LinkParameter?) -> TopologyCommand {
        .ifUnchanged(.parameter(name: key, previous?.stored), .setParameter(name: key, stored))
    }

    /// The command that deletes the definition. Its outcome is `stale` if the definition has changed.
    package var removal: TopologyCommand { .ifUnchanged(.parameter(name: key, stored), .setParameter(name: key, nil)) }
}

extension Topology {
    /// All definitions of shovels and federation, sorted by virtual host and name.
    package var linkParameters: [LinkParameter] {
        box.state.parameters.values.compactMap { LinkParameter($0) }.sorted {
            if !$0.vhost.hasSameBytes(as: $1.vhost) { return $0.vhost.precedesInBytes($1.vhost) }
            if !$0.name.hasSameBytes(as: $1.name) { return $0.name.precedesInBytes($1.name) }
            return $0.component.rawValue < $1.component.rawValue
        }
    }

    package func linkParameter(_ component: LinkParameter.Component, vhost: String, name: String) -> LinkParameter? {
        parameter(LinkParameter.key(component, vhost: vhost, name: name)).flatMap { LinkParameter($0) }
    }
}

extension TopologyState {
    mutating func deleteLinks(of vhost: String, _ changes: inout [TopologyChange]) {
        guard rules.hasLinks else { return }
        let links = parameters.values.compactMap { LinkParameter($0) }.filter { $0.vhost.hasSameBytes(as: vhost) }
        for link in links { parameters[Bytes(link.key)] = nil }
        if !links.isEmpty { changes.append(.linksChanged) }
    }
}
