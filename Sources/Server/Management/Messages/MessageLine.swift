import AMQP
import Editing
import Foundation
import Gateway
import Hummingbird
import ManagementFormat
import Messages
import Primitives

/// A message of an export, or one that was written by hand, converted from JSON.
struct MessageLine {
    /// The fields that are read, and the fields of a listing that only describe the message in its old queue.
    private static let knownFields: Set = [
        "exchange", "routing_key", "properties", "payload", "payload_encoding", "payload_bytes", "stored", "due", "id",
        "state", "published_at", "delivery_count", "redelivered", "origin", "reason", "consumer_tag", "moving",
        "message_count", "unreadable",
    ]

    let envelope: Bytes
    let due: WallTime
    /// Warnings about fields that have no effect.
    private(set) var notes: [String]

    /// Throws 400 for an invalid line. `queue` is the routing key of a line that has none.
    init(_ line: JSON, queue: String) throws {
        guard case .object(let fields) = line else { throw HTTPError(.badRequest, message: "it is not a JSON object") }
        due = WallTime(milliseconds: try line.wholeNumber("due") ?? 0)
        notes = fields.keys.filter { !MessageLine.knownFields.contains($0) }.sorted().map {
            "The unknown field '\($0.prefix(100))' was ignored."
        }
        if FieldValue.int64(Int64(clamping: due.milliseconds)).isMalformedDeliveryTime {
            notes.append("Some messages are not delayed: 'due' takes milliseconds since 1970, but looks like seconds.")
        }
        guard (line["stored"] ?? .null) != .null else {
            envelope = try MessageLine.envelope(of: line, queue: queue)
            return
        }
        guard let data = Data(base64Encoded: try line.text(of: "stored")) else {
            throw HTTPError(.badRequest, message: "'stored' is not base64")
        }
        envelope = Bytes([UInt8](data))
        try checkUnedited(line)
    }

    private static func envelope(of line: JSON, queue: String) throws -> Bytes {
        guard line["unreadable"] != true else {
            throw HTTPError(.badRequest, message: "an unreadable message needs 'stored'; export it with raw=true")
        }
        let body = try MessageRoutes.payload(line)
        if let size = try line.wholeNumber("payload_bytes"), size > body.count {
            throw HTTPError(
                .badRequest,
                message: "'payload' is truncated to \(body.count) of \(size) bytes; remove 'payload_bytes' to import it"
            )
        }
        return Bytes(
            exchange: Bytes(line["exchange"] == nil ? "" : try line.name(of: "exchange")),
            routingKey: Bytes(line["routing_key"] == nil ? queue : try line.name(of: "routing_key")),
            properties: try BasicProperties(line["properties"] ?? .null).encoded(), body: body)
    }

    /// Rejects a line whose other fields were edited. `stored` takes precedence, so the edit would be lost.
    private mutating func checkUnedited(_ line: JSON) throws {
        let parts = envelope.withUnsafeBytes { buffer in
            (try? MessageView(buffer))?.withAMQP091 { view in
                (
                    exchange: String(decoding: view.exchange, as: UTF8.self),
                    key: String(decoding: view.routingKey, as: UTF8.self),
                    properties: JSON(view.decodedProperties ?? BasicProperties()), body: Bytes(copying: view.body)
                )
            }
        }
        guard let parts else { return }
        func refuse(_ name: String) -> HTTPError {
            HTTPError(
                .badRequest, message: "'\(name)' differs from 'stored'; remove 'stored' to import an edited message")
        }
        if line["payload"] != nil {
            let linePayload = try MessageRoutes.payload(line)
            let isTruncated =
                try line.wholeNumber("payload_bytes") == UInt64(parts.body.count)
                && linePayload.count < parts.body.count
            guard linePayload == (isTruncated ? parts.body[0..<linePayload.count] : parts.body) else {
                throw refuse("payload")
            }
            if isTruncated { notes.append("Some payloads are truncated, so the whole body was taken from 'stored'.") }
        }
        if let exchange = line["exchange"], exchange.string != parts.exchange { throw refuse("exchange") }
        if let key = line["routing_key"], key.string != parts.key { throw refuse("routing_key") }
        if let properties = line["properties"], properties.withWholeNumbers != parts.properties.withWholeNumbers {
            guard properties.reserialized == parts.properties.reserialized else { throw refuse("properties") }
            notes.append("Some 'properties' differ from 'stored', and were ignored. Remove 'stored' to apply an edit.")
        }
    }
}

extension JSON {
    /// The value normalized for comparison. JSON tools may round large numbers, omit nulls and confuse `{}` with `[]`.
    fileprivate var reserialized: JSON {
        switch self {
        case .integer, .unsigned, .number: return double.map { .number($0) } ?? .null
        case .array(let elements): return .array(elements.map(\.reserialized))
        case .object(let members):
            let nonNullMembers = members.mapValues(\.reserialized).filter { $0.value != .null }
            return nonNullMembers.isEmpty ? .array([]) : .object(nonNullMembers)
        case .null, .bool, .string: return self
        }
    }
}
