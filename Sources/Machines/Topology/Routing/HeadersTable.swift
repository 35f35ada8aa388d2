import Primitives

/// The rule of a headers binding (`x-match`).
struct HeadersRule: Sendable {
    let needsAll: Bool
    /// The headers to match. A void value only requires the header to be present.
    let fields: [TopologyArguments.Field]

    /// Nil when `x-match` is none of `all`, `any`, `all-with-x`, `any-with-x`.
    init?(_ arguments: TopologyArguments) {
        let mode = arguments["x-match"]
        switch mode {
        case nil, .string("all"), .string("all-with-x"): needsAll = true
        case .string("any"), .string("any-with-x"): needsAll = false
        default: return nil
        }
        let withX = mode == .string("all-with-x") || mode == .string("any-with-x")
        fields = arguments.fields.filter { field in
            guard withX else { return !field.name.utf8.starts(with: "x-".utf8) }
            // Federation adds its argument to the bindings that it propagates, and no message has such a header.
            return !field.name.hasSameBytes(as: "x-match") && field.name != FederationFilter.bindingArgument
        }
    }

    /// A rule without fields matches everything with `all` and nothing with `any`.
    func matches(_ headers: (String) -> TopologyValue?) -> Bool {
        for field in fields {
            let isMatched =
                switch headers(field.name) {
                case nil: false
                case let value?: field.value.isMatched(by: value)
                }
            if isMatched != needsAll { return isMatched }
        }
        return needsAll
    }
}

extension TopologyValue {
    /// Whether a header matches this binding value. As in RabbitMQ, a string equals its bytes and a timestamp equals
    /// its seconds, because JSON definitions preserve neither byte arrays nor timestamps.
    fileprivate func isMatched(by header: TopologyValue) -> Bool {
        switch (self, header) {
        case (.void, _): true
        case (.string(let text), .bytes(let bytes)), (.bytes(let bytes), .string(let text)): Bytes(text) == bytes
        case (.int(let number), .timestamp(let seconds)), (.timestamp(let seconds), .int(let number)):
            number == seconds
        default: self == header
        }
    }
}

extension TopologyValue {
    /// One representative of the values that `isMatched` treats as equal.
    fileprivate var indexKey: TopologyValue {
        switch self {
        case .string(let text): .bytes(Bytes(text))
        case .timestamp(let seconds): Int64(exactly: seconds).map { .int($0) } ?? self
        default: self
        }
    }
}

/// The bindings of a headers exchange, indexed so that a message tries only those that share a header with it.
///
/// A rule that needs all its fields is listed under one of them, and a rule that needs any is listed under each.
struct HeadersTable: Sendable {
    /// The bindings with the same arguments.
    private struct Row: Sendable {
        let rule: HeadersRule
        /// The fields under which the row is indexed.
        let indexedFields: [TopologyArguments.Field]
        var destinations = DestinationSet()
    }

    /// The rows that are listed under one header name.
    private struct Column: Sendable {
        let name: String
        /// Slots by indexed value; no set is empty. `void` lists the rows that only ask for the header's presence.
        var slots: [TopologyValue: Set<Int>] = [:]
    }

    private var rows: [Row?] = []
    private var freeSlots: [Int] = []
    private var slots: [TopologyArguments: Int] = [:]
    /// By header name; no column is empty.
    private var columns: [Bytes: Column] = [:]
    /// The rows that match every message.
    private var matchAllSlots: Set<Int> = []

    mutating func insert(_ arguments: TopologyArguments, _ destination: RouterDestination) {
        guard let slot = slots[arguments] ?? addRow(arguments) else { return }
        rows[slot]?.destinations.insert(destination)
    }

    private mutating func addRow(_ arguments: TopologyArguments) -> Int? {
        guard let rule = HeadersRule(arguments) else { return nil }
        let slot = freeSlots.popLast() ?? rows.count
        if slot == rows.count { rows.append(nil) }
        // Indexing by the rarest field keeps the lists short when many bindings have a field in common.
        let rarestField = rule.fields.min { rowCount(under: $0) < rowCount(under: $1) }
        let indexedFields = rule.needsAll ? rarestField.map { [$0] } ?? [] : rule.fields
        for field in indexedFields {
            columns[Bytes(field.name), default: Column(name: field.name)].slots[field.value.indexKey, default: []]
                .insert(slot)
        }
        if rule.needsAll && indexedFields.isEmpty { matchAllSlots.insert(slot) }
        rows[slot] = Row(rule: rule, indexedFields: indexedFields)
        slots[arguments] = slot
        return slot
    }

    private func rowCount(under field: TopologyArguments.Field) -> Int {
        columns[Bytes(field.name)]?.slots[field.value.indexKey]?.count ?? 0
    }

    /// Removes one binding. The destination stays if other bindings differ from it only in their routing key.
    mutating func remove(_ arguments: TopologyArguments, _ destination: RouterDestination) {
        guard let slot = slots[arguments] else { return }
        rows[slot]?.destinations.remove(destination)
        guard let row = rows[slot], row.destinations.isEmpty else { return }
        for field in row.indexedFields {
            let name = Bytes(field.name)
            let value = field.value.indexKey
            columns[name]?.slots[value]?.remove(slot)
            if columns[name]?.slots[value]?.isEmpty == true { columns[name]?.slots[value] = nil }
            if columns[name]?.slots.isEmpty == true { columns[name] = nil }
        }
        matchAllSlots.remove(slot)
        rows[slot] = nil
        slots[arguments] = nil
        freeSlots.append(slot)
    }

    /// Appends the matching destinations to the buffer. Queues may be repeated.
    func match(_ headers: (String) -> TopologyValue?, names: () -> [String], into buffer: inout RouteBuffer) {
        let firstPending = buffer.pending.count
        append(matchAllSlots, headers, &buffer)
        func search(_ column: Column?) {
            buffer.work += 1
            guard let column, let value = headers(column.name)?.indexKey else { return }
            if let rowSlots = column.slots[value] { append(rowSlots, headers, &buffer) }
            if value != .void, let rowSlots = column.slots[.void] { append(rowSlots, headers, &buffer) }
        }
        // Looking up a few names in the message costs less than hashing all of its own.
        if columns.count <= 8 {
            for column in columns.values { search(column) }
        } else {
            for name in Set(names().map { Bytes($0) }) { search(columns[name]) }
        }
        // Set order differs between runs, but exchanges must be visited in a deterministic order.
        buffer.pending[firstPending...].sort()
    }

    private func append(_ candidates: Set<Int>, _ headers: (String) -> TopologyValue?, _ buffer: inout RouteBuffer) {
        for slot in candidates {
            guard let row = rows[slot] else { preconditionFailure("the index lists a free slot") }
            buffer.work += 1 + row.rule.fields.count
            guard row.rule.matches(headers) else { continue }
            buffer.targets.append(contentsOf: row.destinations.queues)
            buffer.pending.append(contentsOf: row.destinations.exchanges)
        }
    }
}
