package import AMQP
import Primitives
package import Topology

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
