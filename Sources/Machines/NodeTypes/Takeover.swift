package import Primitives

/// The passing of a silent node's exclusive queues and consumers to clients that have reconnected elsewhere.
package enum Takeover {
    /// How long a node must be silent before other clients can take over its clients' exclusive resources.
    package static let delay = Interval.seconds(5)
}
