import AMQP
import AMQP10
import Primitives

/// Converts a dead letter's death records between the header `x-death` and RabbitMQ's annotation `x-opt-deaths`.
enum Deaths {
    static let header = "x-death"
    static let annotation = "x-opt-deaths"

    /// Returns an array of maps. Entries that are not in the broker's layout are left out; nil if none remains.
    static func annotationValue(of header: FieldValue) -> AMQP10Value? {
        guard case .array(let entries) = header else { return nil }
        let maps = entries.compactMap { $0.table.flatMap(map) }
        return maps.isEmpty ? nil : .array(maps)
    }

    /// Returns an array of tables. Entries that are not in the broker's layout are left out; nil if none remains.
    static func headerValue(of annotation: AMQP10Value) -> FieldValue? {
        guard case .array(let entries) = FieldValue(annotation) else { return nil }
        let tables = entries.compactMap { $0.table.flatMap(table) }
        return tables.isEmpty ? nil : .array(tables)
    }

    private static func map(_ death: FieldTable) -> AMQP10Value? {
        guard let queue = death["queue"]?.text, let reason = death["reason"]?.text,
            let count = death["count"]?.integer, let exchange = death["exchange"]?.text,
            case .timestamp(let seconds)? = death["time"], case .array(let keys)? = death["routing-keys"]
        else { return nil }
        // The header has only the time of the first death.
        let time = AMQP10Value(.timestamp(seconds))
        let texts = keys.compactMap(\.longString).map { AMQP10Value.string(String(decoding: $0)) }
        var items: [(String, AMQP10Value)] = [
            ("queue", .string(queue)), ("reason", .symbol(reason)), ("count", .ulong(UInt64(clamping: count))),
            ("first-time", time), ("last-time", time), ("exchange", .string(exchange)), ("routing-keys", .array(texts)),
        ]
        if let ttl = death["original-expiration"]?.text.flatMap({ UInt32($0) }) {
            items.insert(("ttl", .uint(ttl)), at: 0)
        }
        return .map(items.map { AMQP10Value.Pair(.symbol($0.0), $0.1) })
    }

    private static func table(_ death: FieldTable) -> FieldValue? {
        guard let count = death["count"]?.integer, let reason = death["reason"], let queue = death["queue"],
            let time = death["first-time"], let exchange = death["exchange"], let keys = death["routing-keys"]
        else { return nil }
        var table: FieldTable = [
            "count": .int64(count), "reason": reason, "queue": queue, "time": time, "exchange": exchange,
            "routing-keys": keys,
        ]
        if let ttl = death["ttl"]?.integer { table["original-expiration"] = .string(String(ttl)) }
        return .table(table)
    }
}
