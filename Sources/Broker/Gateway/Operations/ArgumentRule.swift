import AMQP
import Primitives
import Topology

package enum ArgumentRule: Sendable {
    case number(ClosedRange<Int64>)
    case text
    /// An AMQP short string.
    case name
    case word([String])
    case flag
    case age

    /// The rules by argument name. Unknown arguments are accepted and ignored.
    package static let all: [String: ArgumentRule] = [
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
        "x-delayed-retry-multiplier": .number(2...100),
        "x-delayed-retry-jitter": .number(0...100),
        "x-queue-version": .number(1...2),
        "x-dead-letter-routing-key": .name,
        "x-queue-mode": .text,
        "x-queue-type": .word(QueueType.allCases.map(\.rawValue)),
        "x-queue-leader-locator": .word(TopologyArguments.leaderLocators),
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

    /// Arguments that RabbitMQ's classic queues lack. A program that names one was written for a quorum queue.
    static let quorumOnly: Set<String> = [
        "x-delivery-limit", "x-delivery-limit-action", "x-nack-mode", "x-dead-letter-strategy", "x-delayed-retry-type",
        "x-delayed-retry-min", "x-delayed-retry-max", "x-quorum-initial-group-size", "x-quorum-target-group-size",
        "x-consumer-disconnected-timeout",
    ]

    /// The arguments that only streams understand. Queues that are declared without a type ignore them.
    package static let streamOnly: [String: ArgumentRule] = [
        "x-max-age": .age,
        "x-stream-max-segment-size-bytes": .number(0...3_000_000_000),
        "x-stream-filter-size-bytes": .number(16...255),
        "x-initial-cluster-size": .number(1...Int64.max),
        // The bound leaves room for more messages than a stream can ever receive.
        "x-stream-initial-offset": .number(0...(1 << 62)),
    ]

    /// Arguments of the other queue types, which RabbitMQ refuses for a stream.
    static let foreignToStreams = Set(all.keys)
        .subtracting(["x-queue-type", "x-max-length-bytes", "x-queue-leader-locator"])
        .union(["x-dead-letter-exchange", "x-max-in-memory-length", "x-max-in-memory-bytes"])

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
        case (.age, .string(let age)):
            return StreamAge.milliseconds(age) != nil
                ? nil : "invalid value '\(age)': expected a positive number and one of the units Y, M, D, h, m and s"
        default: break
        }
        return "unacceptable type \(value.typeName)"
    }
}
