import AMQP10
import Gateway
import Primitives

extension AMQP10Error {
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
func mappingRefusal<Value>(_ call: () throws(Refusal) -> Value) throws(AMQP10Error) -> Value {
    do { return try call() } catch { throw AMQP10Error(error) }
}

/// Decodes a message or a part of it, and converts the failure.
@inline(__always)
func decoding<Value>(_ read: () throws(DecodingFailure) -> Value) throws(AMQP10Error) -> Value {
    do { return try read() } catch { throw AMQP10Error(.decodeError, "the message is malformed: \(error.reason)") }
}
