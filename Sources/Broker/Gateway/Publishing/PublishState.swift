import QuorumQueue

/// The state of a channel's current publish, from the method frame to the last byte of the body.
struct PublishState {
    var mandatory = false
    var bodySize = 0
    var options = PublishOptions()
    var hasHeaders = false
    var trace: String?
    /// `MetadataFreshness.routeGeneration` when it was routed.
    var routeGeneration: UInt64 = 0
    /// The exchange's index in `ExchangeCountTable`, set by routing.
    var counterIndex = 0
    /// Whether the whole message was passed to `Publisher.publish`, as by a commit or the HTTP API.
    var isComplete = false
    /// Set by routing if the message must wait and then be routed again.
    var wait: RoutingWait?
    /// Set by routing if the delay queue is a target. Such routes are never cached.
    var delayedCopy: DelayedCopy?
    /// Set by routing if the loop has no lease, until the message is numbered or held.
    var unleasedRoute: UnleasedRoute?
}

/// The condition, other than current metadata or a login backend's answer, that a message needs before it is routed.
enum RoutingWait {
    case endOfAlarm
    case majority
    case delayQueue
}
