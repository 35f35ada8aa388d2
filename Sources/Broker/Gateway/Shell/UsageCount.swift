package import Primitives
import Synchronization
package import Topology

/// Identifies a counter by its limit and by the user or virtual host that the limit applies to.
package struct Usage: Hashable, Sendable {
    package var owner: UsageOwner
    package var limit: UsageLimit

    package init(_ limit: UsageLimit, of owner: UsageOwner) {
        self.owner = owner
        self.limit = limit
    }
}

/// Counts the connections and channels of each user and virtual host. It covers all event loops of this node, and the
/// latest reports from the other nodes.
package final class UsageCount: Sendable {
    private struct State {
        var localCounts: [Usage: Int] = [:]
        var peerCounts: [NodeID: [Usage: Int]] = [:]

        func total(_ usage: Usage) -> Int {
            peerCounts.values.reduce(localCounts[usage, default: 0]) { $0 + $1[usage, default: 0] }
        }
    }

    private let state = Mutex(State())

    package init() {}

    /// Increments this node's count, or returns false if the cluster-wide total has reached `maximumCount`.
    package func enter(_ usage: Usage, maximumCount: Int64?) -> Bool {
        state.withLock { state in
            if let maximumCount, Int64(state.total(usage)) >= maximumCount { return false }
            state.localCounts[usage, default: 0] += 1
            return true
        }
    }

    func total(_ usage: Usage) -> Int { state.withLock { $0.total(usage) } }

    package func leave(_ usage: Usage, _ count: Int = 1) {
        guard count > 0 else { return }
        state.withLock { state in
            let remaining = state.localCounts[usage, default: 0] - count
            state.localCounts[usage] = remaining > 0 ? remaining : nil
        }
    }

    /// Returns this node's counts for `usages`, omitting those that are zero.
    package func localCounts(_ usages: [Usage]) -> [Usage: Int] {
        state.withLock { state in
            Dictionary(
                uniqueKeysWithValues: usages.compactMap { usage in state.localCounts[usage].map { (usage, $0) } })
        }
    }

    /// Records the counts that another node has reported. Pass nil when that node is gone.
    package func setPeerUsage(_ usage: [Usage: Int]?, of node: NodeID) {
        state.withLock { $0.peerCounts[node] = usage }
    }
}
