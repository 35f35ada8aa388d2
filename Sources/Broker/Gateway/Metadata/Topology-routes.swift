package import Primitives
import Topology

extension Topology {
    /// The exchanges that a message for `first` can reach, each with the alternate exchanges that it names.
    package func reachableExchanges(from first: String, vhost: String) -> [Bytes: [String]] {
        var reached: [Bytes: [String]] = [:]
        var pending = [first]
        while let name = pending.popLast() {
            guard reached[Bytes(name)] == nil else { continue }
            var alternates: [String] = []
            if let record = exchange(name, vhost: vhost) {
                if let declaredAlternate = record.alternate { alternates.append(declaredAlternate) }
                if case .string(let policyAlternate)? = effectivePolicy(of: record)["alternate-exchange"] {
                    alternates.append(policyAlternate)
                }
            }
            reached[Bytes(name)] = alternates
            pending += alternates
            for binding in bindings(source: name, vhost: vhost) {
                if case .exchange(let next) = binding.destination { pending.append(next) }
            }
        }
        return reached
    }
}
