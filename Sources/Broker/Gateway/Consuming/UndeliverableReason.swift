import Logging
import Messages

enum UndeliverableReason {
    /// The properties have this size in bytes, which exceeds `GatewayConnection.propertiesLimit`.
    case tooLarge(Int)
    /// The message has this size in bytes, which exceeds the consumer's limit.
    case exceedsSizeLimit(Int)
    /// The message was stored by a newer release, or is damaged.
    case unreadable(UnreadableMessage)

    func log(in queue: String, for connection: GatewayConnection, to logger: Logger) {
        var metadata: Logger.Metadata = [
            "queue": "\(queue)", "vhost": "\(connection.vhost)", "connection": "\(connection.endpoints.name)",
        ]
        switch self {
        case .tooLarge(let size):
            metadata["properties"] = "\(size) bytes"
            metadata["frame_max"] = "\(connection.snapshot.frameMax)"
            logger.warning(
                "a message stays in its queue: its headers exceed this client's frame_max", metadata: metadata)
        case .exceedsSizeLimit(let size):
            metadata["size"] = "\(size) bytes"
            logger.warning("a message stays in its queue: it exceeds a link's max-message-size", metadata: metadata)
        case .unreadable(let failure):
            logger.error("a message stays in its queue: it cannot be read: \(failure)", metadata: metadata)
        }
    }
}
