import Logging
import Messages

enum UndeliverableReason {
    /// The properties have this size in bytes, which exceeds `GatewayConnection.propertiesLimit`.
    case tooLarge(Int)
    /// The message has this size in bytes, which exceeds the consumer's limit.
    case exceedsSizeLimit(Int)
    /// The message was stored by a newer release, or is damaged.
    case unreadable(UnreadableMessage)
}
