package import Primitives
import Synchronization
package import Topology

/// What a limit is held against.
package struct Usage: Hashable, Sendable {
    package var owner: UsageOwner
    package var limit: UsageLimit

    package init(_ limit: UsageLimit, of owner: UsageOwner) {
        self.owner = owner
        self.limit = limit
    }
}

/// How many connections and channels each user and virtual host has, on all event loops of this node and, as they told
/// last, on the other nodes.
package final class UsageCount: Sendable {
    private struct State {
        var own: [Usage: Int] = [:]
        var others: [NodeID: [Usage: Int]] = [:]

        func total(_ usage: Usage) -> Int {
            others.values.reduce(own[usage, default: 0]) { $0 + $1[usage, default: 0] }
        }
    }

    private let state = Mutex(State())

    package init() {}

    /// Counts one more, unless there are `most` in the cluster.
    package func enter(_ usage: Usage, most: Int64?) -> Bool {
        state.withLock { state in
            if let most, Int64(state.total(usage)) >= most { return false }
            state.own[usage, default: 0] += 1
            return true
        }
    }

    func total(_ usage: Usage) -> Int { state.withLock { $0.total(usage) } }

    /// Counts some less.
    package func leave(_ usage: Usage, _ count: Int = 1) {
        guard count > 0 else { return }
        state.withLock { state in
            let rest = state.own[usage, default: 0] - count
            state.own[usage] = rest > 0 ? rest : nil
        }
    }

    /// What this node has of these, without those it has none of.
    package func own(_ usages: [Usage]) -> [Usage: Int] {
        state.withLock { state in
            Dictionary(uniqueKeysWithValues: usages.compactMap { usage in state.own[usage].map { (usage, $0) } })
        }
    }

    /// What another node told; nil when it is gone.
    package func learn(_ usage: [Usage: Int]?, of node: NodeID) {
        state.withLock { $0.others[node] = usage }
    }
}
