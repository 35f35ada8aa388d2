import AMQP
import AMQP10
import Gateway
import Messages
import Primitives

/// A request in RabbitMQ's "HTTP over AMQP": the subject is the method, and `to` is the path.
struct ManagementRequest {
    /// Leaves room for a token, or for the arguments of a queue.
    static let sizeLimit = 256 << 10

    let id: AMQP10Value
    let method: String
    let target: String
    let body: AMQP10Value

    init(_ bytes: UnsafeRawBufferPointer) throws(DecodingFailure) {
        let message = try AMQP10Message(bytes)
        id = message[.messageID]
        method = message[.subject].text ?? ""
        target = message[.to].text ?? ""
        var body = AMQP10Value.null
        try MessageSection.forEach(in: bytes) { section, value, _ throws(DecodingFailure) in
            if section == .value || section == .data { body = try value.decoded() }
        }
        self.body = body
    }

    private func field(_ name: String) throws(Refusal) -> AMQP10Value? {
        if body == .null { return nil }
        guard case .map(let pairs) = body else { throw .invalid("the body of the request must be a map") }
        return pairs[key: name].flatMap { $0 == .null ? nil : $0 }
    }

    func flag(_ name: String, default fallback: Bool) throws(Refusal) -> Bool {
        guard let value = try field(name) else { return fallback }
        guard case .boolean(let flag) = value else { throw .invalid("'\(name)' must be a boolean") }
        return flag
    }

    func text(_ name: String) throws(Refusal) -> String? {
        guard let value = try field(name) else { return nil }
        guard let text = value.text, text.utf8.count <= 255 else {
            throw .invalid("'\(name)' must be a string of at most 255 bytes")
        }
        return text
    }

    func arguments() throws(Refusal) -> FieldTable {
        guard let value = try field("arguments") else { return FieldTable() }
        guard case .map(let pairs) = value, pairs.allSatisfy({ $0.key.text?.utf8.count ?? .max <= 255 }) else {
            throw .invalid("'arguments' must be a map whose keys are strings of at most 255 bytes")
        }
        return FieldTable(amqp10: pairs)
    }
}

struct ManagementResponse {
    let status: Int
    var body = AMQP10Value.null

    init(_ status: Int, _ body: AMQP10Value = .null) {
        self.status = status
        self.body = body
    }

    init(_ refusal: Refusal) {
        status =
            switch refusal {
            case .forbidden, .reserved: 403
            case .notFound: 404
            case .conflict, .needed: 409
            case .invalid, .locked, .notAllowed, .unsupported, .malformed: 400
            case .unavailable: 503
            }
        body = .string(refusal.text)
    }

    func encoded(answering request: ManagementRequest) -> Bytes {
        var properties = [AMQP10Value](repeating: .null, count: PropertyField.correlationID.rawValue + 1)
        properties[PropertyField.subject.rawValue] = .string(String(status))
        properties[PropertyField.correlationID.rawValue] = request.id
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.properties)
        writer.writeAMQP10(.list(properties))
        writer.writeAMQP10Descriptor(.applicationProperties)
        writer.writeAMQP10(.map([.init(.string("http:response"), .string("1.1"))]))
        writer.writeAMQP10Descriptor(.value)
        writer.writeAMQP10(body)
        return writer.take()
    }
}

extension AMQP10Value {
    /// A map with strings as keys, without the entries that have no value.
    static func object(_ entries: KeyValuePairs<String, AMQP10Value?>) -> AMQP10Value {
        .map(entries.compactMap { key, value in value.map { Pair(.string(key), $0) } })
    }
}
