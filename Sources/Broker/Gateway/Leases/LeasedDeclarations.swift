package import Topology

// A node with a lease answers a repeated exchange or binding alone, so their removal is a barrier; see <doc:Leases>.
extension Topology {
    /// Whether a lease proves that an object which the command has found still exists. Auto-delete and node-local
    /// objects are deleted after their client has left, and that client's next declaration must not wait for a fence.
    package func isLeased(_ command: TopologyCommand) -> Bool {
        guard isEnabled(.fencedRemovals) else { return false }
        switch command {
        case .declareExchange(let record): return !record.autoDelete && record.historyQueue == nil
        case .bind(let binding):
            guard exchange(binding.source, vhost: binding.vhost)?.autoDelete == false else { return false }
            switch binding.destination {
            case .exchange(let name): return exchange(name, vhost: binding.vhost)?.autoDelete == false
            case .queue(let name):
                return queue(name, vhost: binding.vhost).map { !$0.isTransient && !$0.autoDelete } ?? false
            }
        default: return false
        }
    }

    /// Whether changes that have been applied may have removed an object for which `isLeased` was true.
    package func mayHaveRemovedLeased(_ changes: [TopologyChange]) -> Bool {
        var (hasLostBinding, hasLostQueue) = (false, false)
        var autoDeleted: Set<TopologyResource> = []
        for case .exchangeDeleted(let record) in changes where record.autoDelete {
            autoDeleted.insert(.exchange(record.name, vhost: record.vhost))
        }
        for change in changes {
            switch change {
            case .replaced, .virtualHostDeleted: return true
            case .exchangeDeleted(let record) where !record.autoDelete: return true
            case .queueDeleted(let record) where !record.isTransient && !record.autoDelete: hasLostQueue = true
            case .bindingDeleted(let binding):
                let exchanges =
                    if case .exchange(let name) = binding.destination { [binding.source, name] } else {
                        [binding.source]
                    }
                let isAutoDelete = exchanges.contains {
                    exchange($0, vhost: binding.vhost)?.autoDelete
                        ?? autoDeleted.contains(.exchange($0, vhost: binding.vhost))
                }
                if isAutoDelete { continue }
                guard NewRoute(.bindingCreated(binding), in: self) == nil else { return true }
                hasLostBinding = true
            default: break
            }
        }
        return hasLostBinding && hasLostQueue
    }
}

extension TopologyCommand {
    /// Whether the answer can tell a client that an exchange or a binding was removed, now or earlier.
    package var mayRevealRemoval: Bool {
        switch self {
        case .unbind, .deleteExchange, .deleteQueue, .deleteVirtualHost, .declareExchange, .putVirtualHost: true
        case .ifUnchanged(_, let command): command.mayRevealRemoval
        default: false
        }
    }
}
