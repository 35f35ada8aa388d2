import ManagementFormat
import Primitives
package import Topology

/// Imported definitions that have no effect but are kept, as hidden global parameters, for the next export. They
/// include the shovels and federation upstreams that the cluster could not run when it imported them.
package struct KeptDefinitions: Sendable {
    private enum Kind: String {
        /// A parameter of an unsupported component.
        case parameter
        case virtualHost = "vhost"
        /// An unknown top-level field of the document.
        case member

        /// Builds the global parameter's name from `names`, which must identify the item within its kind.
        func name(_ names: [String]) -> String {
            let name = "\(KeptDefinitions.prefix)\(rawValue)_" + names.map(\.percentEncoded).joined(separator: "/")
            let limit = 255
            guard name.utf8.count > limit else { return name }
            let checksumSuffix = "~\(CRC32C.checksum(Bytes(name)))"
            return name.prefix(limit - checksumSuffix.utf8.count) + checksumSuffix
        }
    }

    private static let prefix = "internal_kept_"

    private(set) var parameters: [ParameterView] = []
    private(set) var members: [String: JSON] = [:]
    /// The extra fields of each virtual host, by its name.
    private var extraFieldsByVhost: [Bytes: [String: JSON]] = [:]
    /// The hidden global parameters that belong to a virtual host, and are deleted with it.
    private var parametersOfVhosts: [(name: String, vhost: String)] = []

    package init(in topology: Topology) {
        for parameter in topology.parameters where KeptDefinitions.isKept(parameter.name) {
            let value = JSON(parameter.value)
            let kind = parameter.name.dropFirst(KeptDefinitions.prefix.count).prefix { $0 != "_" }
            let vhost = value["vhost"]?.string ?? ""
            switch Kind(rawValue: String(kind)) {
            case .parameter?:
                parameters.append(ParameterView(stored: value))
                parametersOfVhosts.append((parameter.name, vhost))
            case .virtualHost?:
                if case .object(let members)? = value["members"] { extraFieldsByVhost[Bytes(vhost)] = members }
                parametersOfVhosts.append((parameter.name, vhost))
            case .member?: members[value["name"]?.string ?? ""] = value["value"]
            case nil: continue
            }
        }
    }

    static func isKept(_ name: String) -> Bool { name.hasPrefix(prefix) }

    /// Returns the kept parameter with the same component, virtual host and name.
    static func find(_ parameter: ParameterView, in topology: Topology) -> ParameterView? {
        topology.parameter(name(of: parameter)).map { ParameterView(stored: JSON($0.value)) }
    }

    /// A virtual host's imported fields that have no effect, such as its tags.
    func members(of vhost: String) -> [String: JSON] { extraFieldsByVhost[Bytes(vhost)] ?? [:] }

    // MARK: Changes

    package func removal(of vhost: String) -> [TopologyCommand] {
        parametersOfVhosts.filter { $0.vhost.hasSameBytes(as: vhost) }.map { .setParameter(name: $0.name, nil) }
    }

    static func parameter(_ parameter: ParameterView) -> TopologyCommand {
        let value: JSON = [
            "vhost": .string(parameter.vhost), "component": .string(parameter.component),
            "name": .string(parameter.name), "value": parameter.value,
        ]
        return .setParameter(name: name(of: parameter), value.topologyValue)
    }

    static func removal(of parameter: ParameterView) -> TopologyCommand {
        .setParameter(name: name(of: parameter), nil)
    }

    private static func name(of parameter: ParameterView) -> String {
        Kind.parameter.name([parameter.component, parameter.vhost, parameter.name])
    }

    static func members(_ members: [String: JSON], of vhost: String) -> TopologyCommand {
        let value: JSON = ["vhost": .string(vhost), "members": .object(members)]
        return .setParameter(name: Kind.virtualHost.name([vhost]), members.isEmpty ? nil : value.topologyValue)
    }

    static func member(_ name: String, _ value: JSON) -> TopologyCommand {
        .setParameter(name: Kind.member.name([name]), (["name": .string(name), "value": value] as JSON).topologyValue)
    }
}

extension ParameterView {
    fileprivate init(stored: JSON) {
        self.init(
            vhost: stored["vhost"]?.string ?? "", component: stored["component"]?.string ?? "",
            name: stored["name"]?.string ?? "", value: stored["value"] ?? .null)
    }
}
