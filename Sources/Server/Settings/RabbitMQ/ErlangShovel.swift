import Authentication
import Gateway
import Topology

/// Translates one of RabbitMQ's static shovels to the keys of a shovel parameter. It reads the form with `source` and
/// `destination`, and the older one with `sources` and `destinations`.
struct ErlangShovel {
    private typealias Options = [(name: String, value: ErlangTerm)]

    /// The options that the older form has outside its two ends.
    private static let legacySourceOptions = ["queue", "prefetch_count", "delete_after", "delete_after_duration"]
    private static let legacyTargetOptions = [
        "publish_fields", "publish_properties", "add_forward_headers", "add_timestamp_header",
    ]

    private let name: String
    private(set) var values: [String: TopologyValue] = [:]
    /// The queue that was declared last, which an empty queue name stands for.
    private var lastQueue = ""

    init(_ name: String, parsing text: String) throws(ConfigurationError) {
        self.name = name
        var source: Options = []
        var target: Options = []
        for option in try Self.options((try? ErlangTerm(parsing: Array(text.utf8))) ?? .opaque, of: "the shovel") {
            switch option.name {
            case "source", "sources": source += try Self.options(option.value, of: option.name)
            case "destination", "destinations": target += try Self.options(option.value, of: option.name)
            case _ where Self.legacySourceOptions.contains(option.name): source.append(option)
            case _ where Self.legacyTargetOptions.contains(option.name): target.append(option)
            case "ack_mode": values["ack-mode"] = option.value.text.map { .string(Self.hyphenated($0)) }
            default: values[Self.hyphenated(option.name)] = try Self.value(option.value, of: option.name)
            }
        }
        try read(source, as: "src")
        if values["src-queue"] == .string("") { values["src-queue"] = .string(lastQueue) }
        try read(target, as: "dest")
        // Use the queue as the destination: the default exchange would confirm and drop a message for a missing queue.
        if values["dest-exchange"] == .string(""), let queue = values.removeValue(forKey: "dest-exchange-key") {
            values["dest-exchange"] = nil
            values["dest-queue"] = queue
        }
    }

    private mutating func read(_ options: Options, as end: String) throws(ConfigurationError) {
        // A static shovel declares only what it lists.
        values["\(end)-predeclared"] = .bool(true)
        for (option, term) in options where term != .atom("undefined") {
            let key = "\(end)-\(Self.hyphenated(option))"
            switch option {
            case "uris", "brokers", "broker": values["\(end)-uri"] = try Self.value(term, of: option)
            case "source_address", "target_address": values["\(end)-address"] = try Self.value(term, of: option)
            case "dest_exchange": values["dest-exchange"] = try Self.value(term, of: option)
            case "dest_routing_key": values["dest-exchange-key"] = try Self.value(term, of: option)
            case "consumer_args": values[key] = try Self.table(term, of: option)
            case "declarations":
                guard let methods = term.elements else { throw ConfigurationError("declarations must be a list") }
                var declarations: [TopologyValue] = []
                for method in methods { declarations.append(try declaration(method)) }
                if !methods.isEmpty { values[key] = .list(declarations) }
            case "publish_fields":
                for (field, term) in try Self.options(term, of: option) where term != .atom("false") {
                    guard let key = ["exchange": "dest-exchange", "routing_key": "dest-exchange-key"][field] else {
                        throw ConfigurationError("publish_fields supports only exchange and routing_key")
                    }
                    values[key] = try Self.value(term, of: field)
                }
            case "publish_properties", "properties", "application_properties", "message_annotations",
                "delivery_annotations":
                if term != .list([]) { values[key] = try Self.table(term, of: option) }
            default: values[key] = try Self.value(term, of: option)
            }
        }
    }

    /// Reads `'queue.declare'`, or `{'queue.declare', [{queue, Name}, durable]}`.
    private mutating func declaration(_ term: ErlangTerm) throws(ConfigurationError) -> TopologyValue {
        guard let method = term.pair?.name ?? term.text else { throw ConfigurationError("a declaration is malformed") }
        var fields: [String: TopologyValue] = ["method": .string(method)]
        for (field, term) in try Self.options(term.pair?.value ?? .list([]), of: method) {
            fields[field] = field == "arguments" ? try Self.table(term, of: field) : try Self.value(term, of: field)
        }
        let queue = fields["queue"]?.text ?? ""
        if method == "queue.bind" && queue.isEmpty { fields["queue"] = .string(lastQueue) }
        guard method == "queue.declare" else { return TopologyValue(table: fields) }
        lastQueue = queue.isEmpty ? ShovelQueue.prefix + name : queue
        if queue.isEmpty {
            // A server-named queue would be abandoned, with its messages, whenever the connection is lost.
            // Nodes of release 0.5.0 run the same definition, and need the expiry. `ShovelBuffer` leaves it out.
            var arguments = ["x-expires": TopologyValue.int(ShovelQueue.formerExpiry)]
            if case .table(let declaredArguments)? = fields["arguments"] {
                for field in declaredArguments.fields { arguments[field.name] = field.value }
            }
            fields["durable"] = .bool(true)
            fields["exclusive"] = nil
            fields["auto_delete"] = nil
            fields["queue"] = .string(lastQueue)
            fields["arguments"] = TopologyValue(table: arguments)
        }
        return TopologyValue(table: fields)
    }

    // MARK: Terms

    private static func hyphenated(_ name: String) -> String { String(name.map { $0 == "_" ? "-" : $0 }) }

    /// A bare atom in the list stands for `{Atom, true}`.
    private static func options(_ term: ErlangTerm, of owner: String) throws(ConfigurationError) -> Options {
        let options = term.elements?.compactMap { $0.pair ?? $0.text.map { ($0, .atom("true")) } }
        guard let options, options.count == term.elements?.count else {
            throw ConfigurationError("\(owner) must be a list of {name, Value}")
        }
        return options
    }

    /// Reads a list of `{Name, Value}`, or an AMQP table of `{Name, Type, Value}`.
    private static func table(_ term: ErlangTerm, of owner: String) throws(ConfigurationError) -> TopologyValue {
        var fields: [String: TopologyValue] = [:]
        for element in term.elements ?? [term] {
            guard case .tuple(let parts) = element, (2...3).contains(parts.count), let name = parts[0].text else {
                throw ConfigurationError("\(owner) must be a list of {Name, Type, Value} or {Name, Value}")
            }
            fields[name] = try value(parts.count == 3 ? .tuple(Array(parts[1...])) : parts[1], of: name)
        }
        return TopologyValue(table: fields)
    }

    private static func value(_ term: ErlangTerm, of owner: String) throws(ConfigurationError) -> TopologyValue {
        switch term {
        case .string(let text), .binary(let text): return .string(text)
        case .atom(let text): return TopologyValue(guessingTypeOf: text)
        case .number(let text):
            return Int64(text).map { .int($0) } ?? Double(text).map { .double(bits: $0.bitPattern) } ?? .string(text)
        case .list(let elements):
            var values: [TopologyValue] = []
            for element in elements { values.append(try value(element, of: owner)) }
            return .list(values)
        case .tuple, .opaque:
            guard let (type, inner) = term.pair, type != "encrypted" else {
                throw ConfigurationError("Warren does not support the form of the value of \(owner)")
            }
            if type == "timestamp", let seconds = inner.text.flatMap({ UInt64($0) }) { return .timestamp(seconds) }
            return type == "table" ? try table(inner, of: owner) : try value(inner, of: owner)
        }
    }
}
