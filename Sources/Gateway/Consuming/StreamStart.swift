import Primitives
package import Topology

/// What a shovel is told when it begins to consume, so that it can continue at the same place later.
package struct StreamStart: Hashable, Sendable {
    /// Tells the stream from an earlier or later one of the same name; 0 for a queue.
    package var stream: UInt64
    /// The first offset that the consumer can get.
    package var offset: UInt64

    package init(stream: UInt64, offset: UInt64) { (self.stream, self.offset) = (stream, offset) }
}

extension QueueRecord {
    /// Shovels store it, so it must not change between releases. It is not 0.
    package var streamIdentity: UInt64 { max(1, createdAt.milliseconds << 20 ^ id) }
}

extension Subscription {
    /// Nil unless the consumer has asked for it with `SubscriptionOptions.knownStream`.
    package var streamStart: StreamStart? {
        options.knownStream == nil ? nil : feed?.start ?? StreamStart(stream: 0, offset: 0)
    }
}
