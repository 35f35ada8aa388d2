import AMQP
import Primitives
import StreamLog
import Topology

struct StreamArguments {
    static let offsetName = "x-stream-offset"
    static let names = [offsetName, "x-stream-filter", "x-stream-match-unfiltered"]

    let position: StreamPosition
    let filter: StreamFilter?

    /// Checks a subscription in the order in which RabbitMQ does. An age such as `1h` counts back from `now`.
    init(_ options: SubscriptionOptions, for queue: QueueRecord, now: WallTime) throws(Refusal) {
        let resource = TopologyResource.queue(queue.name, vhost: queue.vhost)
        let log = queue.type == .stream ? "stream \(resource)" : "the history of \(resource)"
        guard options.prefetch > 0 || options.usesCredit else {
            throw .invalid("consumer prefetch count is not set for \(log)")
        }
        guard options.acknowledgement != .automatic || options.usesCredit else {
            throw .unsupported("automatic acknowledgement not supported by \(log)")
        }
        func invalid(_ argument: String, _ reason: String) -> Refusal {
            .invalid("invalid arg '\(argument)' for \(log): \(reason)")
        }
        let arguments = options.arguments
        guard arguments["x-priority"] == nil else { throw invalid("x-priority", "every consumer gets every message") }
        guard let position = StreamArguments.position(arguments[StreamArguments.offsetName] ?? "next", now: now) else {
            throw invalid(
                StreamArguments.offsetName,
                "expected 'first', 'last', 'next', an integer, a timestamp, or an age such as '1h' (Y, M, D, h, m or s)"
            )
        }
        let isReplaced = options.knownStream.map { $0 != 0 && $0 != queue.streamIdentity } ?? false
        self.position = isReplaced ? .first : position
        guard let matchesUnfiltered = (arguments["x-stream-match-unfiltered"] ?? false).boolean else {
            throw invalid("x-stream-match-unfiltered", "expected a boolean")
        }
        var filterFields = arguments["x-stream-filter"].map { [$0] } ?? []
        if case .array(let items)? = filterFields.first { filterFields = items }
        let values = filterFields.compactMap(\.longString)
        guard values.count == filterFields.count else {
            throw invalid("x-stream-filter", "expected a string or an array of strings")
        }
        guard values.count <= StreamFilter.valueLimit else {
            throw invalid("x-stream-filter", "expected at most \(StreamFilter.valueLimit) strings")
        }
        filter = values.isEmpty ? nil : StreamFilter(values: values, matchesUnfiltered: matchesUnfiltered)
    }

    private static func position(_ value: FieldValue, now: WallTime) -> StreamPosition? {
        switch value {
        case .string("first"): return .first
        case .string("last"): return .last
        case .string("next"): return .next
        case .string(let age):
            guard let milliseconds = StreamAge.milliseconds(age) else { return nil }
            return .time(WallTime(milliseconds: now.milliseconds - min(milliseconds, now.milliseconds)))
        case .timestamp(let seconds): return .time(WallTime(milliseconds: min(seconds, 1 << 50) * 1_000))
        case .table(let time):
            // A timestamp of AMQP 0-9-1 has only seconds.
            return time["milliseconds"]?.integer.map { .time(WallTime(milliseconds: UInt64(clamping: $0))) }
        default: return value.integer.map { $0 < 0 ? .first : .offset(UInt64($0)) }
        }
    }
}
