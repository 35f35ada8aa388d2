import AMQP
import AMQP10
import Messages

/// The filters of a source. Each kind of link refuses those that select messages and that it cannot apply.
///
/// Filters of an unknown type are omitted from the `attach` reply, which is how the specification declines a filter.
struct SourceFilters {
    /// The numeric descriptors of Apache's filters have this domain in their upper half.
    private static let apacheDomain: UInt64 = 0x468C
    private static let apacheNames = [
        "apache.org:legacy-amqp-direct-binding:string", "apache.org:legacy-amqp-topic-binding:string",
        "apache.org:legacy-amqp-headers-binding:map", "apache.org:no-local-filter:list",
        "apache.org:selector-filter:string", "apache.org:xquery-filter:string",
    ]

    private(set) var arguments = FieldTable()
    private(set) var messageFilter = MessageFilter()
    private(set) var selector: MessageSelector?
    private(set) var isNoLocal = false
    /// The filters behind `arguments` and `messageFilter`, as the client sent them.
    private(set) var streamFilters: [AMQP10Value.Pair] = []
    /// The filters behind `selector` and `isNoLocal`, as the client sent them.
    private(set) var jmsFilters: [AMQP10Value.Pair] = []
    /// The beginning of the name of a filter whose type is unknown.
    private(set) var unknownName: String?

    var hasOffset: Bool { arguments["x-stream-offset"] != nil }

    init(_ filters: [AMQP10Value.Pair]) throws(AMQP10Error) {
        for filter in filters {
            var (name, value) = (filter.key.text ?? "", filter.value)
            if case .described(let descriptor, let inner) = value {
                (name, value) = (SourceFilters.name(of: descriptor) ?? name, inner)
            }
            switch name {
            case "rabbitmq:stream-offset-spec":
                set("x-stream-offset", to: value, for: filter)
                if case .timestamp(let time) = value {
                    arguments["x-stream-offset"] = .table(["milliseconds": .int64(time)])
                }
            case "rabbitmq:stream-filter": set("x-stream-filter", to: value, for: filter)
            case "rabbitmq:stream-match-unfiltered": set("x-stream-match-unfiltered", to: value, for: filter)
            case "apache.org:selector-filter:string":
                try setSelector(value)
                jmsFilters.append(filter)
            case "apache.org:no-local-filter:list":
                isNoLocal = true
                jmsFilters.append(filter)
            case _ where SourceFilters.apacheNames.contains(name):
                throw AMQP10Error(.notImplemented, "the filter '\(name)' is not supported")
            default:
                let isKnown: Bool
                do { isKnown = try messageFilter.add(filter.value) } catch {
                    throw AMQP10Error(.invalidField, error.text)
                }
                if isKnown { streamFilters.append(filter) } else { unknownName = String(name.prefix(120)) }
            }
        }
    }

    private static func name(of descriptor: AMQP10Value) -> String? {
        guard case .ulong(let code) = descriptor, code >> 32 == apacheDomain else { return descriptor.text }
        return apacheNames.dropFirst(Int(code & 0xFFFF_FFFF)).first
    }

    /// Replaces a value that no stream accepts with null, which is also refused but takes no memory.
    private mutating func set(_ argument: String, to value: AMQP10Value, for filter: AMQP10Value.Pair) {
        let isPlausible =
            switch value {
            case .list(let items), .array(let items):
                items.allSatisfy { if case .binary = $0 { true } else { $0.text != nil } }
            case .map, .described: false
            default: true
            }
        arguments[argument] = isPlausible ? FieldValue(amqp10: value) : .void
        if isPlausible { streamFilters.append(filter) }
    }

    private mutating func setSelector(_ value: AMQP10Value) throws(AMQP10Error) {
        guard let text = value.text, selector == nil else {
            throw AMQP10Error(.invalidField, "a link can have one selector, which must be a string")
        }
        // In JMS, an empty selector means that there is none.
        guard !text.allSatisfy(\.isWhitespace) else { return }
        do { selector = try MessageSelector(text) } catch { throw AMQP10Error(.invalidField, error.text) }
    }

    func refuseSelector() throws(AMQP10Error) {
        guard selector != nil else { return }
        throw AMQP10Error(
            .notImplemented, "a selector works only on a topic subscription or a browser, not on a queue or a stream")
    }

    func refuseNoLocal() throws(AMQP10Error) {
        if isNoLocal { throw AMQP10Error(.notImplemented, "no-local works only on a topic subscription") }
    }

    func refuseMessageFilter() throws(AMQP10Error) {
        guard !messageFilter.isEmpty else { return }
        throw AMQP10Error(.notImplemented, "property filters and SQL filters work only on a stream")
    }
}
