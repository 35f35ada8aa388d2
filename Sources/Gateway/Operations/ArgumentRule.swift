import AMQP
import Primitives

/// What an argument of `queue.declare` may be.
enum ArgumentRule {
    case number(ClosedRange<Int64>)
    case text
    /// An AMQP short string.
    case name
    case word([String])
    case flag

    /// Those that mean something; others are taken as they are, and ignored.
    static let all: [String: ArgumentRule] = [
        "x-expires": .number(1...Int64.max),
        "x-message-ttl": .number(0...Int64.max),
        "x-max-length": .number(0...Int64.max),
        "x-max-length-bytes": .number(0...Int64.max),
        "x-max-priority": .number(0...255),
        "x-delivery-limit": .number(-1...Int64.max),
        "x-quorum-initial-group-size": .number(1...Int64.max),
        "x-quorum-target-group-size": .number(1...Int64.max),
        "x-consumer-timeout": .number(0...Int64.max),
        "x-consumer-disconnected-timeout": .number(0...Int64.max),
        "x-delayed-retry-min": .number(1...Int64.max),
        "x-delayed-retry-max": .number(1...Int64.max),
        "x-queue-version": .number(1...2),
        "x-dead-letter-routing-key": .name,
        "x-queue-mode": .text,
        "x-queue-type": .word(["quorum", "classic"]),
        "x-queue-leader-locator": .word(["client-local", "balanced", "random", "least-leaders", "min-masters"]),
        "x-dead-letter-strategy": .word(["at-most-once", "at-least-once"]),
        "x-overflow": .word(["drop-head", "reject-publish", "reject-publish-dlx"]),
        "x-delayed-retry-type": .word(["disabled", "all", "failed", "returned"]),
        "x-nack-mode": .word(["failed", "returned"]),
        "x-delivery-limit-action": .word(["park", "drop"]),
        "x-single-active-consumer": .flag,
    ]

    /// Arguments of RabbitMQ's other queue types, which it refuses for a quorum queue.
    static let foreignToQuorumQueues: Set<String> = [
        "x-max-priority", "x-queue-mode", "x-queue-version", "x-max-age", "x-stream-max-segment-size-bytes",
        "x-stream-filter-size-bytes", "x-initial-cluster-size",
    ]

    /// Why it does not take the value; nil for a good one.
    func problem(_ value: FieldValue) -> String? {
        switch (self, value) {
        case (.number(let range), _):
            guard let number = value.integer else { break }
            if range.contains(number) { return nil }
            return number < range.lowerBound
                ? "value \(number) is below \(range.lowerBound)" : "value \(number) is above \(range.upperBound)"
        case (.text, .string), (.flag, .bool): return nil
        case (.name, .string(let name)):
            return name.utf8.count <= 255 ? nil : "the length of \(name.utf8.count) bytes exceeds 255"
        case (.name, .illFormedString(let name)):
            return name.count <= 255 ? nil : "the length of \(name.count) bytes exceeds 255"
        case (.word(let words), .string(let word)): return words.contains(word) ? nil : "invalid value '\(word)'"
        default: break
        }
        return "unacceptable type \(value.typeName)"
    }
}
