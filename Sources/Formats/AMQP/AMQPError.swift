public import Primitives

/// A protocol error, as `connection.close` or `channel.close` reports it.
public struct AMQPError: Error, Hashable, Sendable {
    /// Whether the error closes the channel or the connection.
    public enum Scope: Hashable, Sendable {
        /// Only the channel closes. Its connection and the other channels stay open.
        case channel
        /// The whole connection closes.
        case connection
    }

    /// The reply code.
    public var code: ReplyCode
    /// The scope to close. A soft error may close the connection, as at vhost open, but a hard error always does.
    public var scope: Scope
    /// The description, without the reply code's name.
    public var text: String
    /// The method that caused the error, or 0.0 if there is none.
    public var method: MethodID

    /// Creates an error. `scope` defaults to the scope that the specification gives for `code`.
    public init(_ code: ReplyCode, _ text: String, method: MethodID = MethodID(rawValue: 0), scope: Scope? = nil) {
        self.code = code
        self.scope = scope ?? (code.closesConnection ? .connection : .channel)
        self.text = text
        self.method = method
    }

    /// The text in RabbitMQ's format: `NOT_FOUND - no queue 'q' in vhost '/'`. The encoder truncates it to 255 bytes.
    public var replyText: String { "\(code.name) - \(text)" }

    /// The `connection.close` that reports this error.
    public var connectionClose: ConnectionClose {
        ConnectionClose(
            replyCode: code.rawValue, replyText: replyText, classID: method.classID, methodID: method.methodID)
    }

    /// The `channel.close` that reports this error.
    public var channelClose: ChannelClose {
        ChannelClose(replyCode: code.rawValue, replyText: replyText, classID: method.classID, methodID: method.methodID)
    }

    /// 501, as in RabbitMQ: arguments or properties cannot be decoded.
    public static func syntax(_ failure: DecodingFailure, in method: MethodID, name: String) -> AMQPError {
        let reason =
            switch failure {
            case .truncated: "ends early"
            case .invalid(let field): "invalid \(field)"
            }
        return AMQPError(.frameError, "cannot decode \(name): \(reason)", method: method)
    }

    /// 501: the frame is malformed.
    public static func frame(_ text: String) -> AMQPError { AMQPError(.frameError, text) }

    /// 505: a well-formed frame arrived out of sequence.
    public static func unexpectedFrame(_ text: String) -> AMQPError { AMQPError(.unexpectedFrame, text) }

    /// 503: the method is unknown, or not allowed in the current state.
    public static func commandInvalid(_ text: String) -> AMQPError { AMQPError(.commandInvalid, text) }

    /// 504: the channel is not open, or is already open.
    public static func channel(_ text: String) -> AMQPError { AMQPError(.channelError, text) }
}

extension AMQPError: CustomStringConvertible {
    /// Code and reply text, for logs.
    public var description: String { "\(code.rawValue) \(replyText)" }
}
