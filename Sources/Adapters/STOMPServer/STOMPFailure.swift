import Gateway
import STOMP

/// The contents of an ERROR frame. Clients compare `message`, so its values are RabbitMQ's.
struct STOMPFailure: Error {
    var message: String
    var detail: String
    var subscription: String?

    init(_ message: String, _ detail: String) {
        self.message = message
        self.detail = detail
    }

    /// RabbitMQ names these errors after the AMQP 0-9-1 reply codes.
    init(_ refusal: Refusal) {
        let name =
            switch refusal {
            case .forbidden, .reserved: "access_refused"
            case .notFound: "not_found"
            case .locked: "resource_locked"
            case .invalid, .conflict, .needed: "precondition_failed"
            case .notAllowed: "not_allowed"
            case .unsupported: "not_implemented"
            case .malformed: "frame_error"
            case .unavailable: "internal_error"
            }
        self.init(name, "\(name.uppercased()) - \(refusal.text)")
    }

    init(_ error: STOMPSyntaxError) {
        switch error {
        case .unknownCommand: self.init("Bad command", error.text)
        case .tooManyHeaders, .headerTooLong, .headTooLong, .bodyTooLong: self.init("Frame too large", error.text)
        default: self.init("Malformed frame", error.text)
        }
    }

    static func missing(_ header: StaticString, in frame: STOMPFrame) -> STOMPFailure {
        STOMPFailure("Missing header", "\(frame.command.name) must include the header '\(header)'")
    }

    static func invalid(_ header: StaticString, _ expectation: String) -> STOMPFailure {
        STOMPFailure("Invalid header", "The header '\(header)' must be \(expectation)")
    }
}

/// Calls the gateway, and converts its refusal.
@inline(__always)
func mappingRefusal<Value>(_ call: () throws(Refusal) -> Value) throws(STOMPFailure) -> Value {
    do { return try call() } catch { throw STOMPFailure(error) }
}

extension STOMPFrame {
    /// Returns the value of a header that is `true` or `false`, in any letter case.
    func flag(_ name: StaticString) throws(STOMPFailure) -> Bool? {
        guard let value = self[name] else { return nil }
        if value.equals("true") { return true }
        guard let flag = Bool(String(decoding: value, as: UTF8.self).lowercased()) else {
            throw .invalid(name, "true or false")
        }
        return flag
    }

    func number<Number: FixedWidthInteger>(_ name: StaticString) throws(STOMPFailure) -> Number? {
        guard let value = self[name] else { return nil }
        guard let number = value.decimal.flatMap(Number.init(exactly:)) ?? string(name).flatMap({ Number($0) }) else {
            throw .invalid(
                name, "a whole number" + (Number.bitWidth < 64 ? " from \(Number.min) to \(Number.max)" : ""))
        }
        return number
    }
}
