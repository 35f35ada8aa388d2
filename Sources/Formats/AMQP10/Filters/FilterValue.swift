import Primitives

/// A value as filters compare it. Numbers of all types compare with each other, and so do strings, symbols, binaries
/// and UUIDs, by their bytes.
enum FilterValue: Sendable {
    /// SQL's NULL: a missing field, a value of a type that filters do not compare, or an undefined result.
    case unknown
    case boolean(Bool)
    /// Wide enough for every `long` and every `ulong`.
    case integer(Int128)
    /// Always finite.
    case real(Double)
    case text(String)
    case binary(Bytes)

    init(_ value: AMQP10Value) {
        switch value {
        case .boolean(let truth): self = .boolean(truth)
        case .ubyte(let number): self = .integer(Int128(number))
        case .ushort(let number): self = .integer(Int128(number))
        case .uint(let number), .char(let number): self = .integer(Int128(number))
        case .ulong(let number): self = .integer(Int128(number))
        case .byte(let number): self = .integer(Int128(number))
        case .short(let number): self = .integer(Int128(number))
        case .int(let number): self = .integer(Int128(number))
        case .long(let number), .timestamp(let number): self = .integer(Int128(number))
        case .float(let number): self.init(finite: Double(number))
        case .double(let number): self.init(finite: number)
        case .string(let text), .symbol(let text): self = .text(text)
        case .binary(let bytes): self = .binary(bytes)
        case .uuid(let bits):
            let words = (bits.high.bigEndian, bits.low.bigEndian)
            self = .binary(Swift.withUnsafeBytes(of: words) { Bytes(copying: $0) })
        case .null, .decimal32, .decimal64, .decimal128, .list, .map, .array, .described: self = .unknown
        }
    }

    /// Unknown for an infinity or NaN.
    init(finite number: Double) { self = number.isFinite ? .real(number) : .unknown }

    init(truth: Bool?) { self = truth.map { .boolean($0) } ?? .unknown }

    var isUnknown: Bool { if case .unknown = self { true } else { false } }

    var truth: Bool? { if case .boolean(let truth) = self { truth } else { nil } }

    /// The nearest floating-point number; nil unless the value is a number.
    var approximation: Double? {
        switch self {
        case .integer(let number): Double(number)
        case .real(let number): number
        default: nil
        }
    }

    /// A number, or the one that a decimal text spells; otherwise unknown.
    var asNumber: FilterValue {
        guard approximation == nil else { return self }
        let parsedNumber: FilterValue? = withBytes { bytes in
            guard bytes.count <= 64, bytes.allSatisfy({ "0123456789+-.eE".utf8.contains($0) }) else { return nil }
            let text = String(decoding: bytes, as: UTF8.self)
            return Int128(text).map { .integer($0) } ?? Double(text).map { FilterValue(finite: $0) }
        }
        return parsedNumber ?? .unknown
    }

    /// Calls `body` with the bytes of a text or a binary. Returns nil for any other value.
    func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result?) -> Result? {
        switch self {
        case .text(var text): text.withUTF8 { body(UnsafeRawBufferPointer($0)) }
        case .binary(let bytes): bytes.withUnsafeBytes { body($0) }
        default: nil
        }
    }

    /// The length of a text or a binary; nil for any other value.
    var byteCount: Int? { withBytes { $0.count } }

    /// False for values of different kinds, and if one of them is unknown.
    func equals(_ other: FilterValue) -> Bool {
        if let truth { return truth == other.truth }
        return order(other) == 0
    }

    /// Compares the values and returns -1, 0 or 1. Nil unless both are numbers or both have bytes.
    func order(_ other: FilterValue) -> Int? {
        func sign<Number: Comparable>(_ a: Number, _ b: Number) -> Int { a < b ? -1 : a == b ? 0 : 1 }
        // Large integers that differ can have the same approximation.
        if let a = exactInteger, let b = other.exactInteger { return sign(a, b) }
        if let a = approximation, let b = other.approximation { return sign(a, b) }
        return withBytes { a in
            other.withBytes { b -> Int? in
                // Compare 16 bytes at a time, because one expression can compare long values about fifty times.
                let commonLength = min(a.count, b.count)
                var offset = a.baseAddress == b.baseAddress ? commonLength : 0
                while offset + 16 <= commonLength,
                    a.loadUnaligned(fromByteOffset: offset, as: UInt128.self)
                        == b.loadUnaligned(fromByteOffset: offset, as: UInt128.self)
                {
                    offset += 16
                }
                for index in offset..<commonLength where a[index] != b[index] { return sign(a[index], b[index]) }
                return sign(a.count, b.count)
            }
        }
    }

    private var exactInteger: Int128? {
        switch self {
        case .integer(let number): number
        case .real(let number): Int128(exactly: number)
        default: nil
        }
    }
}
