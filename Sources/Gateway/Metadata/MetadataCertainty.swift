import Topology

/// When a request came: how many questions about the metadata had been asked by then.
package struct MetadataAge {
    fileprivate let asked: UInt64
}

/// Which questions about the copy of the metadata were answered. Each says of everything that came before it was asked
/// that the copy is at least as new.
struct MetadataCertainty {
    /// How many were asked.
    fileprivate var asked: UInt64 = 0
    private var confirmed: UInt64 = 0
    /// Grows whenever messages may find a way that they had not before.
    private(set) var openedWays: UInt64 = 0
    /// Whether all nodes are known to accept keys and properties that are not text; see `TextCheck`.
    var takesAnyBytes = false

    mutating func note(_ changes: [TopologyChange], in topology: Topology) {
        var checked: Binding?
        for change in changes {
            if case .bindingDeleted(let binding) = change {
                // A deletion removes its bindings in the order of their sources, and the answer depends on the source.
                if let checked, checked.source.hasSameBytes(as: binding.source),
                    checked.vhost.hasSameBytes(as: binding.vhost)
                {
                    continue
                }
                checked = binding
            }
            if change.opensWay(in: topology) { return openedWays += 1 }
        }
    }

    /// Whether the copy is known to show what was there then.
    func covers(_ age: MetadataAge) -> Bool { confirmed > age.asked }

    /// - Returns: the question's number.
    fileprivate mutating func ask() -> UInt64 {
        asked += 1
        return asked
    }

    fileprivate mutating func confirm(_ question: UInt64) { confirmed = max(confirmed, question) }
}

extension BrokerLoop {
    /// Of a request that comes now; for adapters that keep it back a while.
    package var metadataAge: MetadataAge { MetadataAge(asked: certainty.asked) }

    /// Whether this loop's metadata is known to be as new as a request.
    package func isMetadataCurrent(for age: MetadataAge) -> Bool { certainty.covers(age) }

    /// Calls `answer` when the copy of the topology shows all that any node has answered before this call; with false
    /// when nobody could say so in time.
    package func confirmMetadata(_ answer: @escaping (Bool) -> Void) {
        let question = certainty.ask()
        node.confirmMetadata { [self] isCurrent in
            if isCurrent { certainty.confirm(question) }
            answer(isCurrent)
        }
    }
}

extension TopologyChange {
    /// Whether a message may reach a queue that it did not reach before.
    func opensWay(in topology: Topology) -> Bool {
        switch self {
        case .queueCreated, .bindingCreated, .exchangeCreated, .policySet, .policyCleared, .replaced: true
        case .bindingDeleted(let binding): topology.turnsElsewhere(without: binding)
        default: false
        }
    }
}

extension Topology {
    /// Whether an exchange has another queue for what it sent by a binding that is gone.
    fileprivate func turnsElsewhere(without binding: Binding) -> Bool {
        guard let exchange = exchange(binding.source, vhost: binding.vhost) else { return false }
        switch exchange.routingType {
        case .consistentHash, .modulusHash, .random, .localRandom: return true
        case .direct, .fanout, .topic, .headers, .recentHistory, .delayedMessage, .federationUpstream:
            return exchange.alternate != nil || effectivePolicy(of: exchange)["alternate-exchange"] != nil
        }
    }
}
