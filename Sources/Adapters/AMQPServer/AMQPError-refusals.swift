import AMQP
import Gateway

extension AMQPError {
    init(_ refusal: Refusal, method: MethodID = MethodID(rawValue: 0)) {
        switch refusal {
        case .forbidden, .reserved: self.init(.accessRefused, refusal.text, method: method)
        case .notFound: self.init(.notFound, refusal.text, method: method)
        case .locked: self.init(.resourceLocked, refusal.text, method: method)
        case .invalid, .conflict, .needed: self.init(.preconditionFailed, refusal.text, method: method)
        case .notAllowed: self.init(.notAllowed, refusal.text, method: method)
        case .unsupported: self.init(.notImplemented, refusal.text, method: method)
        case .malformed: self.init(.frameError, refusal.text, method: MethodID(classID: method.classID, methodID: 0))
        // The client may try again on another channel.
        case .unavailable: self.init(.internalError, refusal.text, method: method, scope: .channel)
        }
    }
}

/// Calls the gateway on behalf of a method.
@inline(__always)
func mappingRefusal<Value>(for method: MethodID, _ call: () throws(Refusal) -> Value) throws(AMQPError) -> Value {
    do { return try call() } catch { throw AMQPError(error, method: method) }
}
