package import Primitives

/// The transfer of an unreachable node's exclusive queues and consumers to clients that have reconnected elsewhere.
package enum Takeover {
    /// How long a node must be unreachable before other clients can take over its clients' exclusive resources.
    package static let delay = Interval.seconds(5)
}
