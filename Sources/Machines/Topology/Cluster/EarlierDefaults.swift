import Primitives

extension Topology {
    /// The global parameter that marks a cluster which was upgraded from release 0.2.0 or earlier.
    /// An operator deletes this parameter to give new queues RabbitMQ's defaults.
    package static let legacyDefaultsParameter = "internal_earlier_defaults"

    /// Whether declarations mean what they did up to release 0.2.0: a queue without a type is a quorum queue, and the
    /// node's consumer timeout applies to every queue.
    package var hasLegacyDefaults: Bool { box.state.hasLegacyDefaults }
}

extension TopologyState {
    var hasLegacyDefaults: Bool {
        guard rules.hasClassicDefaults else { return !rules.isFirst }
        return parameters[Bytes(Topology.legacyDefaultsParameter)] != nil
    }

    mutating func recordLegacyDefaults() {
        let name = Topology.legacyDefaultsParameter
        parameters[Bytes(name)] = GlobalParameter(name: name, value: .bool(true))
    }
}
