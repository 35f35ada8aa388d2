import AMQP10
import Primitives
import Testing

@Suite struct AMQP10Tests {
    private func encode(_ value: AMQP10Value) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeAMQP10(value)
        return writer.take().toArray()
    }

    /// Nil unless the bytes are exactly one value.
    private func decode(_ bytes: [UInt8]) -> AMQP10Value? {
        bytes.withUnsafeBytes { buffer -> AMQP10Value? in
            var reader = ByteReader(buffer)
            guard let value = try? reader.readAMQP10Value(), reader.isAtEnd else { return nil }
            return value
        }
    }

    private func skippedLength(_ bytes: [UInt8]) -> Int? {
        bytes.withUnsafeBytes { buffer -> Int? in
            var reader = ByteReader(buffer)
            return (try? reader.skipAMQP10Value()) == nil ? nil : reader.offset
        }
    }

    private func randomValue(_ random: inout SeededRandom, kind: UInt64? = nil, depth: Int = 0) -> AMQP10Value {
        let bits = random.next() >> random.next(below: 64)
        let signed = Int64(truncatingIfNeeded: random.oneIn(2) ? bits : ~bits)
        let text = String(repeating: "é", count: Int(random.next(below: 200)))
        let wide = AMQP10Value.Bits128(high: bits, low: ~bits)
        let simple: [AMQP10Value] = [
            .null, .boolean(bits & 1 == 0), .ubyte(UInt8(truncatingIfNeeded: bits)),
            .ushort(UInt16(truncatingIfNeeded: bits)), .uint(UInt32(truncatingIfNeeded: bits)), .ulong(bits),
            .byte(Int8(truncatingIfNeeded: signed)), .short(Int16(truncatingIfNeeded: signed)),
            .int(Int32(truncatingIfNeeded: signed)), .long(signed), .float(Float(signed)), .double(Double(signed)),
            .decimal32(UInt32(truncatingIfNeeded: bits)), .decimal64(bits), .decimal128(wide), .char(0x1F407),
            .timestamp(signed), .uuid(wide), .binary(Bytes(text)), .string(text), .symbol(text),
        ]
        let kind = kind ?? (depth < 3 && random.oneIn(2) ? 21 + random.next(below: 4) : random.next(below: 21))
        guard kind >= simple.count else { return simple[Int(kind)] }
        let itemKind = kind == 23 ? random.next(below: depth < 2 ? 24 : 21) : nil
        let items = (0..<random.next(below: 5)).map { _ in randomValue(&random, kind: itemKind, depth: depth + 1) }
        switch kind {
        case 21: return .list(items)
        case 22: return .map(items.map { AMQP10Value.Pair(.symbol(text), $0) })
        case 23: return .array(random.oneIn(3) ? items.map { .described(descriptor: .ulong(bits), $0) } : items)
        default: return .described(descriptor: .symbol("d"), .list(items))
        }
    }

    @Test(arguments: 1...20) func valuesSurviveARoundTrip(seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        for _ in 0..<50 {
            let value = randomValue(&random)
            let bytes = encode(value)
            #expect(decode(bytes) == value)
            #expect(skippedLength(bytes + [0x40]) == bytes.count)
            let truncatedBytes = Array(bytes.prefix(Int(random.next(below: UInt64(bytes.count)))))
            #expect(decode(truncatedBytes) == nil && skippedLength(truncatedBytes) == nil)
        }
    }

    @Test func shortEncodingsAreRead() {
        #expect(decode([0xC0, 4, 2, 0x43, 0x54, 0xFF]) == .list([.uint(0), .int(-1)]))
        #expect(decode([0xC1, 5, 2, 0xA3, 1, 0x6B, 0x41]) == .map([AMQP10Value.Pair(.symbol("k"), .boolean(true))]))
        #expect(decode([0xE0, 4, 2, 0x52, 1, 2]) == .array([.uint(1), .uint(2)]))
        #expect(encode(.ulong(0x75)) == [0x53, 0x75] && encode(.string("a")) == [0xA1, 1, 0x61])
    }

    @Test func anArrayOfDifferentTypesBecomesAList() {
        #expect(decode(encode(.array([.int(1), .null]))) == .list([.int(1), .null]))
    }

    @Test func invalidEncodingsAreRefused() {
        let invalid: [[UInt8]] = [
            [0x57, 0], [0xA1, 1, 0xFF], [0xC1, 2, 1, 0x40], [0xC0, 3, 1, 0x40, 0x40], [0xC0, 1, 9],
        ]
        for bytes in invalid { #expect(decode(bytes) == nil) }
    }

    @Test func depthAndCountsAreBounded() {
        let deepest = (0..<AMQP10Value.maximumDepth).reduce(AMQP10Value.null) { inner, _ in .list([inner]) }
        #expect(decode(encode(deepest)) == deepest && decode(encode(.list([deepest]))) == nil)
        #expect(decode(Array(repeating: 0, count: 100_000)) == nil)
        #expect(decode([0xF0, 0, 0, 0, 5, 0xFF, 0xFF, 0xFF, 0xFF, 0x40]) == nil)
        #expect(decode(encode(.list(Array(repeating: .null, count: AMQP10Value.maximumCount)))) == nil)
    }

    /// The body of a message, and whether it is encoded; nil if the bytes are not a message.
    private func body(_ bytes: [UInt8]) -> (bytes: [UInt8], isEncoded: Bool)? {
        bytes.withUnsafeBytes { buffer -> (bytes: [UInt8], isEncoded: Bool)? in
            guard let message = try? AMQP10Message(buffer) else { return nil }
            switch message.body {
            case .data(let data): return (Array(data), false)
            case .joined(let parts): return (parts.flatMap { Array($0) }, false)
            case .encoded(let sections): return (Array(sections), true)
            }
        }
    }

    @Test func decodesDataAndValueBodies() throws {
        let data: [UInt8] = [0, 0x53, 0x75, 0xA0, 2, 1, 2]
        let value: [UInt8] = [0, 0x53, 0x77, 0xA1, 1, 0x61]
        let footer: [UInt8] = [0, 0x53, 0x78, 0xC1, 1, 0]
        let symbolic = encode(.described(descriptor: .symbol("amqp:data:binary"), .binary(Bytes([3]))))
        #expect(try #require(body(data + footer)) == ([1, 2], false))
        #expect(try #require(body(data + symbolic)) == ([1, 2, 3], false))
        #expect(try #require(body(value + footer)) == (value, true))
        for invalid in [[], data + value, data + [0], Array("text".utf8)] { #expect(body(invalid) == nil) }
    }
}
