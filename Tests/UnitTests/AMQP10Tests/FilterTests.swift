import AMQP10
import Primitives
import Testing

@Suite struct FilterTests {
    private static let properties: [AMQP10Value] = [
        .uuid(AMQP10Value.Bits128(high: 1, low: 0xFF)), .binary(Bytes("guest")), .string("/queues/q"),
        .string("order.created"), .null, .ulong(.max), .symbol("text/plain"), .null, .null, .timestamp(5_000),
        .string("&group"), .uint(7),
    ]
    private static let applicationProperties: KeyValuePairs<String, AMQP10Value> = [
        "region": .string("emea"), "count": .int(3), "price": .double(2.5), "urgent": .boolean(true), "nothing": .null,
        "a-b [c]": .string("it's"), "accent": .string("\u{E9}"), "nan": .double(.nan), "rate": .string("5%_"),
    ]

    private func map(_ entries: KeyValuePairs<String, AMQP10Value>) -> AMQP10Value {
        .map(entries.map { AMQP10Value.Pair(.string($0.key), $0.value) })
    }

    private func matches(_ filter: MessageFilter, _ fields: AMQP10Value? = nil) throws -> Bool {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(.properties)
        writer.writeAMQP10(.list(FilterTests.properties))
        writer.writeAMQP10Descriptor(.applicationProperties)
        writer.writeAMQP10(fields ?? map(FilterTests.applicationProperties))
        return try writer.take().withUnsafeBytes { buffer throws -> Bool in
            filter.matches(try AMQP10Message(buffer), now: 6_000)
        }
    }

    private func filter(_ code: UInt64, _ value: AMQP10Value) throws(InvalidFilter) -> MessageFilter {
        var filter = MessageFilter()
        let isImplemented = try filter.add(.described(descriptor: .ulong(code), value))
        #expect(isImplemented)
        return filter
    }

    /// The value of an expression in three-valued logic. It is unknown (nil) if neither it nor its negation matches.
    private func evaluate(_ sql: String, _ fields: AMQP10Value? = nil) throws -> Bool? {
        if try matches(filter(0x120, .string(sql)), fields) { return true }
        return try matches(filter(0x120, .string("NOT (\(sql))")), fields) ? false : nil
    }

    private func rejectionReason(_ code: UInt64, _ value: AMQP10Value) -> String? {
        do {
            _ = try filter(code, value)
            return nil
        } catch {
            return error.text
        }
    }

    @Test(arguments: [
        "TRUE", "urgent", "region = 'emea'", "region = \"emea\"", "a.region != 'EMEA'", "region < 'emeb'",
        "application_properties.count = 3.0", "region > 'eme'", "[a-b [[c]]] = 'it''s'", "h.priority = 4",
        "header.priority >= 4", "p.subject LIKE 'order.%'", "properties.content_type = 'text/plain'",
        "p.user_id = 0x6775657374", "p.user_id = 'guest'", "p.message_id = 0x000000000000000100000000000000FF",
        "p.correlation_id = 18446744073709551615", "p.correlation_id - 1 < p.correlation_id",
        "p.correlation_id < 18446744073709551616.0", "p.creation_time = UTC() - 1000", "p.group_sequence % 4 = count",
        "p.reply_to IS NULL", "nothing IS NULL", "missing IS NULL", "[nan] IS NULL", "region IS NOT NULL",
        "1 + 2 * 3 = 7", "(1 + 2) * 3 = 9", "7 - 2 - 1 = 4", "count-1 = 2", "5 / 2 = price", "-7 % 4 = -3",
        "-price = -0.25E1", "+count <= 30.0E-1", "count IN (1, 1 + 2)", "region NOT IN ('us', missing, 3)",
        "TRUE OR FALSE AND FALSE", "NOT count = 4 AND urgent", "missing OR TRUE", "count <> 'three'",
        "accent LIKE '_'", "rate LIKE '5!%!_' ESCAPE '!'", "region NOT LIKE 'e_a'", "(count > 1) = urgent",
        "p.correlation_id * p.correlation_id * p.correlation_id > 1.0E57",
        "(-170141183460469231731687303715884105727 - 1) % -1 = 0", "\tcount\n=\r3 ",
    ])
    func trueExpressions(_ sql: String) throws { #expect(try evaluate(sql) == true) }

    @Test(arguments: [
        "FALSE", "count = '3'", "count < 'a'", "count >= 'a'", "TRUE > FALSE", "urgent = 1", "missing AND FALSE",
        "FALSE AND missing", "count IN (1, missing)", "region LIKE 'EM%'", "accent LIKE '%__'", "accent = 'e\u{301}'",
        "region LIKE 'em!%' ESCAPE '!'", "region IS NULL", "NOT TRUE OR FALSE",
    ])
    func falseExpressions(_ sql: String) throws { #expect(try evaluate(sql) == false) }

    @Test(arguments: [
        "missing", "count", "missing = missing", "missing <> 1", "missing AND TRUE", "TRUE AND missing",
        "FALSE OR missing", "missing OR FALSE", "missing IN (1)", "missing LIKE '%'", "count LIKE '3'", "1 / 0 = 1",
        "1 % 0 = 1", "price % 2 = 0.5", "region + 1 = 1", "-region = 1", "1.0E308 * 10 > 0", "0.0 / 0.0 = 0",
    ])
    func unknownExpressions(_ sql: String) throws { #expect(try evaluate(sql) == nil) }

    @Test(arguments: [
        ("", 1), ("a =", 4), ("a = 1 b", 7), ("a = 1 = 2", 7), ("(a", 3), ("a and b", 3), ("date = 1", 1),
        ("a = 'b", 5), ("[a[b] = 1", 3), ("[a\nb]", 1), ("a = 0xABC", 5), ("a = 1.", 5), ("a = 1.0E", 5),
        ("a = 1.0E999", 5), ("h.ttl = 1", 1), ("p.colour = 1", 1), ("application-properties.to = 1", 1),
        ("a NOT 1", 7), ("a IN ()", 7), ("a IS 1", 6), ("1 IS NULL", 1), ("a = NULL", 5), ("a LIKE b", 8),
        ("a LIKE 'b!' ESCAPE '!'", 8), ("a LIKE 'b' ESCAPE '!!'", 19), ("a LIKE '\n'", 8), ("UTC > 1", 5),
        ("'é' = é", 7), ("--1", 2), ("a = 999999999999999999999999999999999999999", 5),
    ])
    func anInvalidExpressionIsRefusedWithItsPosition(_ sql: String, _ position: Int) throws {
        let text = try #require(rejectionReason(0x120, .string(sql)))
        #expect(text.hasPrefix("invalid SQL filter at position \(position): "))
    }

    @Test func expressionsAreBounded() {
        func sqlRejectionReason(_ sql: String) -> String? { rejectionReason(0x120, .string(sql)) }
        func repeated(_ text: String, _ count: Int) -> String { String(repeating: text, count: count) }
        #expect(sqlRejectionReason("'\(repeated("é", 4_094))'") == nil)
        #expect(sqlRejectionReason("'\(repeated("é", 4_095))'")?.hasSuffix("longer than 4096 characters") == true)
        #expect(sqlRejectionReason(repeated("+1", 100)) == nil)
        #expect(sqlRejectionReason("1" + repeated("+1", 100))?.hasSuffix("more than 200 tokens") == true)
        #expect(sqlRejectionReason(repeated("(", 64) + "a" + repeated(")", 64)) == nil)
        #expect(
            sqlRejectionReason(repeated("(", 65) + "a" + repeated(")", 65))?.hasSuffix("more than 64 levels") == true)
        #expect(sqlRejectionReason(repeated("NOT ", 65) + "a")?.hasSuffix("more than 64 levels") == true)
    }

    @Test func likeGivesUpOnlyOnQuadraticWork() throws {
        let fields = map(["v": .string(String(repeating: "a", count: 2_000))])
        #expect(try evaluate("v LIKE '\(String(repeating: "%a", count: 500))%b'", fields) == false)
        #expect(try evaluate("v LIKE '%\(String(repeating: "a", count: 1_500))b'", fields) == false)
        let longer = map(["v": .string(String(repeating: "a", count: 4_000))])
        #expect(try evaluate("v LIKE '%\(String(repeating: "a", count: 1_500))b'", longer) == nil)
    }

    @Test func likePatternsOfOneExpressionShareAStepBudget() throws {
        let fields = map(["v": .string(String(repeating: "a", count: 250_000) + "needle")])
        let others = String(repeating: " OR v LIKE 'x'", count: 45)
        #expect(try evaluate("v LIKE '%ab'" + others, fields) == nil)
        #expect(try evaluate("v LIKE '%ab'", fields) == false)
        let longer = map(["v": .string(String(repeating: "é", count: 500_000) + "needle")])
        #expect(try evaluate("v LIKE '%needle'" + others, longer) == true)
    }

    @Test func longValuesAreSearchedAndComparedAtEveryPosition() throws {
        let unmarkedText = String(repeating: "a", count: 40)
        for position in 0..<40 {
            let markedText = unmarkedText.prefix(position) + "b" + unmarkedText.dropFirst(position + 1)
            let fields = map(["v": .string(String(markedText)), "w": .string(unmarkedText)])
            #expect(try evaluate("v LIKE '%b%' AND v NOT LIKE '%c%' AND v > w AND w < v AND v = v", fields) == true)
        }
    }

    @Test func likeMatchesAReferenceImplementation() throws {
        func like(_ text: ArraySlice<Character>, _ pattern: ArraySlice<Character>) -> Bool {
            guard let first = pattern.first else { return text.isEmpty }
            if first == "%" {
                return like(text, pattern.dropFirst()) || (!text.isEmpty && like(text.dropFirst(), pattern))
            }
            return !text.isEmpty && (first == "_" || first == text.first) && like(text.dropFirst(), pattern.dropFirst())
        }
        var random = SeededRandom(seed: 1)
        func word(of alphabet: String) -> [Character] {
            (0..<random.next(below: 7)).compactMap { _ in alphabet.randomElement(using: &random) }
        }
        for _ in 0..<2_000 {
            let (text, pattern) = (word(of: "aaé€"), word(of: "aé€%%_"))
            let sql = "'\(String(text))' LIKE '\(String(pattern))'"
            #expect(try evaluate(sql) == like(text[...], pattern[...]), "\(sql)")
        }
    }

    /// With false as 0, unknown as 1 and true as 2, AND is the minimum and OR is the maximum.
    @Test func randomConditionsFollowThreeValuedLogic() throws {
        var random = SeededRandom(seed: 2)
        func condition(depth: Int) -> (sql: String, rank: Int) {
            if depth == 0 {
                let (a, b) = (Int.random(in: -4...4, using: &random), Int.random(in: -2...2, using: &random))
                return ("\(a) % \(b) < count - 2", b == 0 ? 1 : a % b < 1 ? 2 : 0)
            }
            let (left, right) = (condition(depth: depth - 1), condition(depth: depth - 1))
            switch random.next(below: 3) {
            case 0: return ("(\(left.sql) AND \(right.sql))", min(left.rank, right.rank))
            case 1: return ("(\(left.sql) OR \(right.sql))", max(left.rank, right.rank))
            default: return ("NOT \(left.sql)", 2 - left.rank)
            }
        }
        for _ in 0..<300 {
            let (sql, rank) = condition(depth: 3)
            let expected: Bool? = rank == 1 ? nil : rank == 2
            #expect(try evaluate(sql) == expected, "\(sql)")
        }
    }

    @Test func propertyFiltersMatchByValuePrefixOrSuffix() throws {
        let cases: [(UInt64, KeyValuePairs<String, AMQP10Value>, Bool)] = [
            (0x173, ["subject": .string("order.created"), "group-sequence": .long(7)], true),
            (0x173, ["subject": .string("order.created"), "group-sequence": .uint(8)], false),
            (0x173, ["subject": .string("&p:order."), "to": .string("&s:/q")], true),
            (0x173, ["subject": .string("&s:order.")], false), (0x173, ["reply-to": .string("&p:")], false),
            (0x173, ["group-id": .string("&&group"), "content-type": .symbol("text/plain")], true),
            (0x173, ["message-id": FilterTests.properties[0], "creation-time": .timestamp(5_000)], true),
            (0x174, ["count": .double(3), "urgent": .boolean(true), "region": .string("&p:em")], true),
            (0x174, ["region": .string("&s:xemea")], false), (0x174, ["region": .symbol("&p:em")], false),
            (0x174, ["count": .string("3")], false), (0x174, ["region": .null], true),
            (0x174, ["missing": .null], false), (0x174, [:], true),
        ]
        for (code, entries, expected) in cases {
            #expect(try matches(filter(code, map(entries))) == expected, "\(entries)")
        }
    }

    @Test func invalidPropertyFiltersAreRefused() {
        func entries(_ count: Int) -> AMQP10Value { .map((0..<count).map { .init(.string("k\($0)"), .null) }) }
        #expect(rejectionReason(0x174, entries(16)) == nil)
        let cases: [(UInt64, AMQP10Value, String)] = [
            (0x174, entries(17), "more than 16 entries"), (0x173, .string("a"), "must be a map"),
            (0x120, .int(1), "must be a string"), (0x174, .map([.init(.int(1), .null)]), "strings or symbols"),
            (0x173, map(["colour": .null]), "unknown property 'colour'"),
            (0x173, map(["subject": .int(1)]), "cannot have"), (0x174, map(["k": .list([])]), "cannot be compared"),
            (0x174, map(["k": .string("&x:")]), "&p:, &s: or &&"),
        ]
        for (code, value, ending) in cases {
            #expect(rejectionReason(code, value)?.hasSuffix(ending) == true, "\(value)")
        }
    }

    @Test func allFiltersOfALinkMustMatch() throws {
        var filter = MessageFilter()
        func add(_ name: String, _ value: AMQP10Value) -> Bool? {
            try? filter.add(.described(descriptor: .symbol(name), value))
        }
        #expect(add("apache.org:selector-filter:string", .string("FALSE")) == false)
        #expect(add("amqp:sql-filter", .string("(")) == nil)
        #expect(filter.isEmpty)
        #expect(add("amqp:sql-filter", .string("count = 3")) == true)
        #expect(add("amqp:sql-filter", .string("TRUE")) == nil)
        #expect(add("amqp:properties-filter", map(["subject": .string("&p:order")])) == true)
        #expect(try !filter.isEmpty && matches(filter))
        #expect(add("amqp:application-properties-filter", map(["region": .string("us")])) == true)
        #expect(try !matches(filter))
    }
}
