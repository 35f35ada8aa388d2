public import AMQP

/// The reason that a server gave for closing a connection or a channel.
public struct CloseReason: Hashable, Sendable {
    /// A reply code, such as 404; not necessarily one of `ReplyCode`.
    public var code: UInt16
    /// The server's text.
    public var text: String
    /// The method that caused the close, or class 0 and method 0 if there is none.
    public var method: MethodID

    /// Creates a reason.
    public init(code: UInt16, text: String, method: MethodID = MethodID(rawValue: 0)) {
        self.code = code
        self.text = text
        self.method = method
    }
}

/// Why an operation, a channel or a connection failed.
public enum ClientError: Error, Hashable, Sendable {
    /// The TCP connection could not be established.
    case connectFailed(String)
    /// A certificate or key cannot be read, or one side does not trust the other.
    case tlsFailed(String)
    /// The server ended the handshake: wrong password, unknown virtual host, another protocol.
    case refused(CloseReason)
    /// The server closed the connection.
    case connectionClosed(CloseReason)
    /// The server closed the channel.
    case channelClosed(CloseReason)
    /// The socket closed or failed without a close method.
    case connectionLost(String)
    /// Nothing was received for two heartbeat intervals.
    case heartbeatMissed
    /// The named reply took longer than the settings allow.
    case timedOut(String)
    /// The server violated the protocol.
    case protocolViolation(AMQPError)
    /// A recovering connection was lost during the call, which may or may not have taken effect. The channel can still
    /// be used.
    indirect case interrupted(ClientError)
    /// The server ended a consumer, as when its queue is deleted.
    case consumerCancelled
    /// The task was cancelled while it waited for a connection; nothing was sent.
    case cancelled
    /// The client closed the channel or the connection.
    case closed
    /// The arguments or the state were invalid, so nothing was sent.
    case invalid(String)
}

extension ClientError: CustomStringConvertible {
    /// A one-line description.
    public var description: String {
        switch self {
        case .connectFailed(let why): "cannot connect: \(why)"
        case .tlsFailed(let why): "TLS failed: \(why)"
        case .refused(let reason): "refused: \(reason.code) \(reason.text)"
        case .connectionClosed(let reason): "connection closed by the server: \(reason.code) \(reason.text)"
        case .channelClosed(let reason): "channel closed by the server: \(reason.code) \(reason.text)"
        case .connectionLost(let why): "connection lost: \(why)"
        case .heartbeatMissed: "connection lost: missed heartbeats"
        case .timedOut(let what): "timed out waiting for \(what)"
        case .protocolViolation(let error): "protocol violation: \(error)"
        case .interrupted(let cause): "interrupted: \(cause)"
        case .consumerCancelled: "the server cancelled the consumer"
        case .cancelled: "cancelled"
        case .closed: "closed"
        case .invalid(let why): why
        }
    }
}

extension CloseReason {
    init(_ close: ConnectionClose) {
        self.init(
            code: close.replyCode, text: close.replyText,
            method: MethodID(classID: close.classID, methodID: close.methodID))
    }

    init(_ close: ChannelClose) {
        self.init(
            code: close.replyCode, text: close.replyText,
            method: MethodID(classID: close.classID, methodID: close.methodID))
    }
}
