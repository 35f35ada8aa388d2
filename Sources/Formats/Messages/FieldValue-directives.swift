package import AMQP
import AMQP10
package import Primitives

// The values of headers that instruct the broker. STOMP and MQTT can send only text.
extension FieldValue {
    /// As seconds, this is in the year 5138. As milliseconds, it is in 1973.
    private static let largestSeconds: UInt64 = 100_000_000_000

    /// Converts a number, a flag or a text. A timestamp becomes its milliseconds, and other types are not decoded.
    init?(directive value: EncodedValue) {
        guard (4...0xB).contains(value.bytes[0] >> 4), let decoded = try? value.decoded() else { return nil }
        self = decoded.integer.map { .int64($0) } ?? FieldValue(decoded)
    }

    /// Whether this is `true` or 1, also as text.
    package var isTruthy: Bool {
        if case .bool(let flag) = self { return flag }
        return milliseconds == 1 || rawBytes.map { String(decoding: $0).lowercased() } == "true"
    }

    /// Whether this `x-opt-delivery-time` is meant as a time, but is a date in words, seconds or a duration.
    package var isMalformedDeliveryTime: Bool {
        if case .timestamp = self { return false }
        return self != .void && milliseconds.map { $0 > 0 && $0 < FieldValue.largestSeconds } ?? true
    }

    /// The milliseconds until this `x-opt-delivery-time`; nil unless it is a time in the future.
    package func delay(from now: WallTime) -> UInt64? {
        var due = UInt64(clamping: milliseconds ?? 0)
        // A timestamp counts seconds, but some client libraries pass milliseconds through.
        if case .timestamp(let count) = self {
            due = count < FieldValue.largestSeconds ? count * 1_000 : min(count, UInt64(Int64.max))
        }
        return due > now.milliseconds ? due - now.milliseconds : nil
    }

    /// The whole milliseconds that a number or decimal text stands for; nil for any other value.
    package var milliseconds: Int64? {
        switch self {
        case .float(let value): FieldValue.truncated(Double(value))
        case .double(let value): FieldValue.truncated(value)
        case .decimal(let scale, let value): (0..<scale).reduce(Int64(value)) { rest, _ in rest / 10 }
        case .string(let text): FieldValue.milliseconds(in: text)
        case .bytes(let bytes): FieldValue.milliseconds(in: String(decoding: bytes))
        default: integer
        }
    }

    private static func milliseconds(in text: String) -> Int64? {
        if let exact = Int64(text) { return exact }
        // `Double` would also accept hexadecimal numbers and words such as "inf".
        guard text.utf8.allSatisfy({ "0123456789+-.eE".utf8.contains($0) }) else { return nil }
        return Double(text).flatMap { truncated($0) }
    }

    private static func truncated(_ value: Double) -> Int64? {
        guard value.isFinite, value >= 0 else { return nil }
        return value < 0x1p63 ? Int64(value) : .max
    }
}
