import Primitives
package import Topology

/// The start position that a shovel receives when it subscribes, so that it can resume there later.
package struct StreamStart: Hashable, Sendable {
    /// Tells the stream from an earlier or later one of the same name; 0 for a queue.
    package var stream: UInt64
    /// The first offset that the consumer can get.
    package var offset: UInt64

    package init(stream: UInt64, offset: UInt64) { (self.stream, self.offset) = (stream, offset) }
}

extension QueueRecord {
    /// A nonzero ID of the stream. Shovels store it, so it must not change between releases.
    package var streamIdentity: UInt64 { max(1, createdAt.milliseconds << 20 ^ id) }
}

extension Subscription {
    /// Nil unless the consumer has asked for it with `SubscriptionOptions.knownStream`.
    package var streamStart: StreamStart? {
        options.knownStream == nil ? nil : feed?.start ?? StreamStart(stream: 0, offset: 0)
    }
}
