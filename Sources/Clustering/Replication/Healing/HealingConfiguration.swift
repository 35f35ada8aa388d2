package import Primitives

/// When and how fast the replicas of an absent node are rebuilt on other nodes.
package struct HealingConfiguration: Hashable, Sendable {
    /// How long a node must be unreachable before its replicas are rebuilt; nil disables self-healing.
    package var after: Interval?
    /// The maximum number of queues that are rebuilt at a time, in the whole cluster.
    package var concurrency = 32

    package init() {}
}
