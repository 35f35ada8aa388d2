import AMQP10
import Gateway
import Primitives

extension AMQP10Error {
    /// The error conditions of the specification that the adapter uses.
    enum Condition: String {
        case internalError = "amqp:internal-error"
        case notFound = "amqp:not-found"
        case unauthorizedAccess = "amqp:unauthorized-access"
        case decodeError = "amqp:decode-error"
        case resourceLimitExceeded = "amqp:resource-limit-exceeded"
        case notAllowed = "amqp:not-allowed"
        case invalidField = "amqp:invalid-field"
        case notImplemented = "amqp:not-implemented"
        case resourceLocked = "amqp:resource-locked"
        case preconditionFailed = "amqp:precondition-failed"
        case resourceDeleted = "amqp:resource-deleted"
        case illegalState = "amqp:illegal-state"
        case frameSizeTooSmall = "amqp:frame-size-too-small"
        case connectionForced = "amqp:connection:forced"
        case framingError = "amqp:connection:framing-error"
        case handleInUse = "amqp:session:handle-in-use"
        case unattachedHandle = "amqp:session:unattached-handle"
        case detachForced = "amqp:link:detach-forced"
        case transferLimitExceeded = "amqp:link:transfer-limit-exceeded"
        case messageSizeExceeded = "amqp:link:message-size-exceeded"
        case unknownTransaction = "amqp:transaction:unknown-id"
        case transactionRollback = "amqp:transaction:rollback"
    }

    /// The longest description, in bytes, with which an error still fits into the smallest frame.
    private static let descriptionLimit = 360

    init(_ condition: Condition, _ description: String, info: [AMQP10Value.Pair] = []) {
        let shown = String(decoding: description.utf8.prefix(AMQP10Error.descriptionLimit), as: UTF8.self)
        self.init(condition.rawValue, shown, info: info)
    }

    init(_ refusal: Refusal) {
        let condition: Condition =
            switch refusal {
            case .forbidden, .reserved: .unauthorizedAccess
            case .notFound: .notFound
            case .locked: .resourceLocked
            case .invalid, .conflict, .needed: .preconditionFailed
            case .notAllowed: .notAllowed
            case .unsupported: .notImplemented
            case .malformed: .decodeError
            case .unavailable: .internalError
            }
        self.init(condition, refusal.text)
    }

    /// The condition and the description, for a log line.
    var text: String { description.map { "\(condition): \($0)" } ?? condition }
}

extension DecodingFailure {
    var reason: String {
        switch self {
        case .truncated: "a value is cut short"
        case .invalid(let what): what
        }
    }
}

/// Calls the gateway, and converts its refusal.
@inline(__always)
func asking<Value>(_ call: () throws(Refusal) -> Value) throws(AMQP10Error) -> Value {
    do { return try call() } catch { throw AMQP10Error(error) }
}

/// Decodes a message or a part of it, and converts the failure.
@inline(__always)
func decoding<Value>(_ read: () throws(DecodingFailure) -> Value) throws(AMQP10Error) -> Value {
    do { return try read() } catch { throw AMQP10Error(.decodeError, "the message is malformed: \(error.reason)") }
}
