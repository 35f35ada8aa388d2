import Primitives

/// A named value outside any virtual host. As in RabbitMQ, tools can store arbitrary data in it.
package struct GlobalParameter: Hashable, Sendable {
    /// At most 255 bytes.
    package var name: String
    package var value: TopologyValue

    package init(name: String, value: TopologyValue) {
        self.name = name
        self.value = value
    }
}

extension Topology {
    package static let clusterNameParameter = "cluster_name"

    package var clusterName: String? {
        if case .string(let name)? = parameter(Topology.clusterNameParameter)?.value { name } else { nil }
    }

    /// Sorted by name.
    package var parameters: [GlobalParameter] { sorted(box.state.parameters) }

    package func parameter(_ name: String) -> GlobalParameter? { box.state.parameters[Bytes(name)] }
}
