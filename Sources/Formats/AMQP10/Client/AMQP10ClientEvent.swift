/// What an ``AMQP10Client`` reports to its owner.
package enum AMQP10ClientEvent {
    /// A complete message. Its payload is valid until the next call of `nextEvent`, and no longer than the input.
    package struct Delivery {
        package let link: AMQP10ClientLink
        package let id: UInt32
        /// The server expects no outcome.
        package let isSettled: Bool
        /// The encoded sections.
        package let payload: UnsafeRawBufferPointer
    }

    /// The connection is open and its session has begun, so links can be attached.
    case opened
    /// The server has accepted the link. A refused link is only reported as `detached`.
    case attached(AMQP10ClientLink)
    /// The server has sent its flow state, so `canSend` may have changed. The link is nil for the session alone.
    case flow(AMQP10ClientLink?, properties: [AMQP10Value.Pair])
    /// The server has used up the credit of a receiver that asked for a drain.
    case drained(AMQP10ClientLink)
    case message(Delivery)
    /// With the role `receiver`, the state of sent messages. With the role `sender`, that of received messages.
    case disposition(Performative.Disposition)
    case detached(AMQP10ClientLink, AMQP10Error?)
    /// The session has ended, and all its links with it.
    case ended(AMQP10Error?)
    /// The connection is closed. The owner flushes the client and closes the socket.
    case closed(AMQP10Error?)
}

/// Why an ``AMQP10Client`` has failed. The owner flushes the client and closes the socket.
package enum AMQP10ClientFailure: Error, Hashable, Sendable, CustomStringConvertible {
    /// The server answered with the header of another layer, or (nil) with something that is not AMQP 1.0.
    case unexpectedHeader(AMQP10ProtocolHeader?)
    case mechanismNotOffered(String, offered: [String])
    case authenticationFailed(SASLFrame.Code)
    /// The server broke the protocol or a limit of the client. The client has written a `close` with this error.
    case violation(AMQP10Error)

    package var description: String {
        switch self {
        case .unexpectedHeader(nil): "the server does not speak AMQP 1.0 on this port"
        case .unexpectedHeader(.sasl?): "the server requires SASL"
        case .unexpectedHeader(.amqp?): "the server does not support SASL"
        case .mechanismNotOffered(let name, let offered):
            "the server does not offer the SASL mechanism \(name), only: \(offered.joined(separator: ", "))"
        case .authenticationFailed(.authenticationFailed): "the server refused the credentials"
        case .authenticationFailed: "the server could not check the credentials"
        case .violation(let error): "protocol error: \(error.summary)"
        }
    }

    static func violation(_ condition: String, _ description: String) -> AMQP10ClientFailure {
        .violation(AMQP10Error(condition, description))
    }
}

extension AMQP10Error {
    package var summary: String { description.map { "\(condition): \($0)" } ?? condition }
}
