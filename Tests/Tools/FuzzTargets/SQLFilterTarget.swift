import AMQP10
import Primitives

extension FuzzTarget {
    /// The SQL filter or JMS selector of an AMQP 1.0 link, which is parsed and then evaluated for a message.
    static let sqlFilter = FuzzTarget(
        name: "sqlfilter", maximumLength: 4_096, seeds: { SQLFilterTarget.seeds.map { Array($0.utf8) } },
        run: { SQLFilterTarget.run($0) })
}

private enum SQLFilterTarget {
    static let seeds = [
        "s = 'text' AND NOT b OR missing IS NULL", "(i + u) * -d / 2 % 3 >= 1.5E-3", "s NOT LIKE '%t_!%' ESCAPE '!'",
        "i IN (1, u, \"a\"\"b\", 0x00FF)", "p.creation_time < UTC() - 1000", "[a[[b]]] <> TRUE", "h.priority != a.i",
        "x LIKE '_%é'", "u * u * u > 170141183460469231731687303715884105727", "properties.message_id IS NOT NULL",
        "i / -1 not between 0x1FL and .5e1f", "JMSMessageID like 'ID:%' or JMSPriority > 010",
    ]

    static func run(_ input: UnsafeRawBufferPointer) {
        let sql = String(decoding: input, as: UTF8.self)
        if let selector = try? MessageSelector(sql), let negated = try? MessageSelector("NOT (\(sql))") {
            let fields = SelectorFields(message(with: Bytes(copying: input)))
            promise(
                selector.matches(fields) != true || negated.matches(fields) != true,
                "a selector and its negation never both match")
        }
        guard let filter = parse(sql) else { return }
        message(with: Bytes(copying: input)).withUnsafeBytes { buffer in
            guard let message = try? AMQP10Message(buffer) else { return promise(false, "the message is valid") }
            let isMatch = filter.matches(message, now: .max)
            // The longer expressions can exceed a limit.
            if let negated = parse("NOT (\(sql))") {
                promise(!isMatch || !negated.matches(message, now: .max), "a filter and its negation never both match")
            }
            if let same = parse("(\(sql)) OR FALSE") {
                promise(same.matches(message, now: .max) == isMatch, "OR FALSE changes nothing")
            }
        }
    }

    private static func parse(_ sql: String) -> MessageFilter? {
        var filter = MessageFilter()
        do {
            let isImplemented = try filter.add(.described(descriptor: .ulong(0x120), .string(sql)))
            promise(isImplemented && !filter.isEmpty, "a valid filter is in force")
            return filter
        } catch {
            promise(filter.isEmpty && error.text.utf8.count < 512, "a refusal changes nothing, and its text is short")
            return nil
        }
    }

    private static func message(with bytes: Bytes) -> Bytes {
        let fields: KeyValuePairs<String, AMQP10Value> = [
            "s": .string("text é"), "i": .long(.min), "u": .ulong(.max), "d": .double(.greatestFiniteMagnitude),
            "b": .boolean(true), "n": .float(.nan), "x": .binary(bytes),
        ]
        return encoded { writer in
            writer.writeAMQP10Descriptor(.properties)
            writer.writeAMQP10(.list([.uuid(AMQP10Value.Bits128(high: 1, low: 2)), .null, .string("/queues/q")]))
            writer.writeAMQP10Descriptor(.applicationProperties)
            writer.writeAMQP10(.map(fields.map { AMQP10Value.Pair(.string($0.key), $0.value) }))
        }
    }
}
