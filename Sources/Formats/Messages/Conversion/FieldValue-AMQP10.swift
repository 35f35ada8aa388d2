import AMQP
import AMQP10
import Primitives

extension AMQP10Value {
    /// The latest time of AMQP 0-9-1 that a timestamp in milliseconds can represent.
    static var maximumSeconds: UInt64 { UInt64(Int64.max / 1_000) }

    init(seconds: UInt64) { self = .timestamp(Int64(min(seconds, Self.maximumSeconds)) * 1_000) }

    /// Converts a header's value. Numbers keep their width and sign, except that a decimal becomes a double, which
    /// every client can read.
    init(_ value: FieldValue) {
        switch value {
        case .void: self = .null
        case .bool(let flag): self = .boolean(flag)
        case .int8(let number): self = .byte(number)
        case .uint8(let number): self = .ubyte(number)
        case .int16(let number): self = .short(number)
        case .uint16(let number): self = .ushort(number)
        case .int32(let number): self = .int(number)
        case .uint32(let number): self = .uint(number)
        case .int64(let number): self = .long(number)
        case .float(let number): self = .float(number)
        case .double(let number): self = .double(number)
        case .decimal(let scale, let digits):
            self = .double(Double(Int32(bitPattern: digits)) / (0..<scale).reduce(1.0) { power, _ in power * 10 })
        case .string(let text): self = .string(text)
        case .illFormedString(let bytes), .bytes(let bytes): self = .binary(bytes)
        case .timestamp(let seconds): self = AMQP10Value(seconds: seconds)
        case .array(let values): self = .list(values.map { AMQP10Value($0) })
        case .table(let table):
            // The keys of a map must be unique.
            var names = Set<Bytes>()
            let fields = table.fields.filter { names.insert(Bytes($0.name)).inserted }
            self = .map(fields.map { Pair(.string($0.name), AMQP10Value($0.value)) })
        }
    }
}

extension FieldValue {
    /// Converts a value to the closest type of AMQP 0-9-1. Descriptors are dropped.
    init(_ value: AMQP10Value) {
        switch value {
        case .null: self = .void
        case .boolean(let flag): self = .bool(flag)
        case .byte(let number): self = .int8(number)
        case .ubyte(let number): self = .uint8(number)
        case .short(let number): self = .int16(number)
        case .ushort(let number): self = .uint16(number)
        case .int(let number): self = .int32(number)
        case .uint(let number), .char(let number): self = .uint32(number)
        case .long(let number): self = .int64(number)
        case .ulong(let number): self = Int64(exactly: number).map { .int64($0) } ?? .string(String(number))
        case .float(let number): self = .float(number)
        case .double(let number): self = .double(number)
        case .decimal32, .decimal64, .decimal128:
            var writer = ByteWriter()
            writer.writeAMQP10(value)
            let encoded = writer.take()
            self = .bytes(encoded[1..<encoded.count])
        case .timestamp(let milliseconds): self = .timestamp(UInt64(clamping: milliseconds / 1_000))
        case .uuid(let bits): self = .string(bits.urn)
        case .binary(let bytes): self = .bytes(bytes)
        case .string(let text), .symbol(let text): self = .string(text)
        case .list(let values), .array(let values): self = .array(values.map { FieldValue($0) })
        case .map(let pairs): self = .table(FieldTable(pairs.compactMap { FieldTable.Field($0) }))
        case .described(_, let inner): self = FieldValue(inner)
        }
    }
}

extension FieldTable.Field {
    /// Nil for a key that cannot be the name of a header.
    init?(_ pair: AMQP10Value.Pair) {
        guard let name = pair.key.text, name.utf8.count <= 255 else { return nil }
        self.init(name, FieldValue(pair.value))
    }
}

extension AMQP10Value.Bits128 {
    private static let urnPrefix = "urn:uuid:"
    /// Where the 36 characters of a UUID have their hyphens.
    private static let hyphens = [8, 13, 18, 23]

    /// Parses `urn:uuid:` followed by a UUID.
    init?(urn: UnsafeRawBufferPointer) {
        guard urn.count == 45, urn.starts(with: Self.urnPrefix.utf8) else { return nil }
        self.init(high: 0, low: 0)
        for (index, byte) in urn.suffix(36).enumerated() {
            if Self.hyphens.contains(index) {
                guard byte == UInt8(ascii: "-") else { return nil }
            } else {
                guard let digit = Character(Unicode.Scalar(byte)).hexDigitValue else { return nil }
                high = high << 4 | low >> 60
                low = low << 4 | UInt64(digit)
            }
        }
    }

    var urn: String {
        var digits = [high, low].flatMap { half -> [Character] in
            let hex = String(half, radix: 16)
            return Array(repeating: "0", count: 16 - hex.count) + Array(hex)
        }
        for index in Self.hyphens { digits.insert("-", at: index) }
        return Self.urnPrefix + String(digits)
    }
}
