import Primitives
import Topology

/// Caches a value that is derived from all queues, until the metadata changes.
actor MetadataCache<Value: Sendable> {
    private let derive: @Sendable (Topology) -> Value
    private var latest: (version: LogIndex, value: Value)?

    init(_ derive: @escaping @Sendable (Topology) -> Value) { self.derive = derive }

    func value(for topology: Topology) -> Value {
        if let latest, latest.version == topology.lastApplied { return latest.value }
        let value = derive(topology)
        latest = (topology.lastApplied, value)
        return value
    }
}
