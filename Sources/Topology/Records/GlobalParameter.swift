import Primitives

/// A named value that belongs to no virtual host: tools keep what they like in them, as in RabbitMQ.
package struct GlobalParameter: Hashable, Sendable {
    /// At most 255 bytes.
    package var name: String
    /// Whatever was set.
    package var value: TopologyValue

    /// A name with its value.
    package init(name: String, value: TopologyValue) {
        self.name = name
        self.value = value
    }
}

extension Topology {
    /// The parameter with the cluster's name.
    package static let clusterNameParameter = "cluster_name"

    /// What operators call the cluster; nil when they have not said.
    package var clusterName: String? {
        if case .string(let name)? = parameter(Topology.clusterNameParameter)?.value { name } else { nil }
    }

    /// Sorted by name.
    package var parameters: [GlobalParameter] { sorted(box.state.parameters) }

    /// The parameter of this name.
    package func parameter(_ name: String) -> GlobalParameter? { box.state.parameters[Bytes(name)] }
}
