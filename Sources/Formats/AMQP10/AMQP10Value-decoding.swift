package import Primitives

extension AMQP10Value {
    /// The maximum nesting depth of lists, maps, arrays and described values.
    package static let maximumDepth = 32
    /// The maximum number of values within one value. A decoded value is much larger than its shortest encoding.
    package static let maximumCount = 1 << 16
    /// The maximum number of zero-width array elements, such as nulls, within one value.
    package static let maximumZeroWidthCount = 256
}

extension ByteReader {
    /// Reads one value.
    ///
    /// - Throws: for an invalid encoding, and for a value beyond the limits of ``AMQP10Value``.
    package mutating func readAMQP10Value() throws(DecodingFailure) -> AMQP10Value {
        var decoder = ValueDecoder()
        return try decoder.value(&self, depth: 0)
    }

    /// Skips one value by its size, without checking its contents.
    package mutating func skipAMQP10Value() throws(DecodingFailure) {
        var pending = 1
        while pending > 0 {
            let code = try readFormatCode()
            pending += code == .described ? 1 : -1
            switch code.rawValue >> 4 {
            case 0, 4: break
            case let category where category <= 9: try skip(1 << Int(category - 5))
            default: _ = try readSized(code)
            }
        }
    }

    /// Reads an unsigned number of any width. Returns nil, without advancing, for a value of another type.
    @inline(__always)
    mutating func readUnsigned() throws(DecodingFailure) -> UInt64? {
        let start = self
        switch try readFormatCode() {
        case .uint0, .ulong0: return 0
        case .ubyte, .smallUint, .smallUlong: return UInt64(try read(UInt8.self))
        case .ushort: return UInt64(try readBigEndian(UInt16.self))
        case .uint: return UInt64(try readBigEndian(UInt32.self))
        case .ulong: return try readBigEndian(UInt64.self)
        default:
            self = start
            return nil
        }
    }

    /// Reads a boolean. Returns nil for a value of another type, and the reader must not be used afterwards.
    @inline(__always)
    mutating func readFlag() throws(DecodingFailure) -> Bool? {
        switch try readFormatCode() {
        case .booleanTrue: true
        case .booleanFalse: false
        case .boolean: try read(UInt8.self) != 0
        default: nil
        }
    }

    @inline(__always)
    mutating func readFormatCode() throws(DecodingFailure) -> FormatCode {
        guard let code = FormatCode(rawValue: try read(UInt8.self)) else { throw .invalid("format code") }
        return code
    }

    /// Reads a size or a count of a type of variable size.
    mutating func readSize(_ code: FormatCode) throws(DecodingFailure) -> Int {
        if code.isWide { return Int(try readBigEndian(UInt32.self)) }
        return Int(try read(UInt8.self))
    }

    /// Reads a size and that many bytes, in place.
    mutating func readSized(_ code: FormatCode) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        let size = try readSize(code)
        return try readBytes(size)
    }

    fileprivate mutating func readText(_ code: FormatCode) throws(DecodingFailure) -> String {
        guard let text = String(validating: try readSized(code), as: UTF8.self) else { throw .invalid("UTF-8") }
        return text
    }

    fileprivate mutating func readBits128() throws(DecodingFailure) -> AMQP10Value.Bits128 {
        AMQP10Value.Bits128(high: try readBigEndian(UInt64.self), low: try readBigEndian(UInt64.self))
    }
}

private struct ValueDecoder {
    private var valuesLeft = AMQP10Value.maximumCount
    private var zeroWidthElementsLeft = AMQP10Value.maximumZeroWidthCount

    mutating func value(_ reader: inout ByteReader, depth: Int) throws(DecodingFailure) -> AMQP10Value {
        let code = try reader.readFormatCode()
        return try body(code, &reader, depth: depth)
    }

    private mutating func body(
        _ code: FormatCode, _ reader: inout ByteReader, depth: Int
    ) throws(DecodingFailure) -> AMQP10Value {
        guard depth <= AMQP10Value.maximumDepth else { throw .invalid("value: too deep") }
        try chargeValueBudget(1)
        switch code {
        case .null: return .null
        case .booleanTrue: return .boolean(true)
        case .booleanFalse: return .boolean(false)
        case .boolean: return .boolean(try reader.read(UInt8.self) != 0)
        case .ubyte: return .ubyte(try reader.read(UInt8.self))
        case .ushort: return .ushort(try reader.readBigEndian(UInt16.self))
        case .uint0: return .uint(0)
        case .smallUint: return .uint(UInt32(try reader.read(UInt8.self)))
        case .uint: return .uint(try reader.readBigEndian(UInt32.self))
        case .ulong0: return .ulong(0)
        case .smallUlong: return .ulong(UInt64(try reader.read(UInt8.self)))
        case .ulong: return .ulong(try reader.readBigEndian(UInt64.self))
        case .byte: return .byte(try reader.read(Int8.self))
        case .short: return .short(try reader.readBigEndian(Int16.self))
        case .smallInt: return .int(Int32(try reader.read(Int8.self)))
        case .int: return .int(try reader.readBigEndian(Int32.self))
        case .smallLong: return .long(Int64(try reader.read(Int8.self)))
        case .long: return .long(try reader.readBigEndian(Int64.self))
        case .float: return .float(Float(bitPattern: try reader.readBigEndian(UInt32.self)))
        case .double: return .double(Double(bitPattern: try reader.readBigEndian(UInt64.self)))
        case .decimal32: return .decimal32(try reader.readBigEndian(UInt32.self))
        case .decimal64: return .decimal64(try reader.readBigEndian(UInt64.self))
        case .decimal128: return .decimal128(try reader.readBits128())
        case .char: return .char(try reader.readBigEndian(UInt32.self))
        case .timestamp: return .timestamp(try reader.readBigEndian(Int64.self))
        case .uuid: return .uuid(try reader.readBits128())
        case .binary8, .binary32: return .binary(Bytes(copying: try reader.readSized(code)))
        case .string8, .string32: return .string(try reader.readText(code))
        case .symbol8, .symbol32: return .symbol(try reader.readText(code))
        case .list0: return .list([])
        case .list8, .list32: return .list(try items(code, &reader, depth: depth + 1))
        case .map8, .map32:
            let all = try items(code, &reader, depth: depth + 1)
            guard all.count.isMultiple(of: 2) else { throw .invalid("map: a key without a value") }
            return .map(stride(from: 0, to: all.count, by: 2).map { AMQP10Value.Pair(all[$0], all[$0 + 1]) })
        case .array8, .array32: return .array(try elements(code, &reader, depth: depth + 1))
        case .described:
            let descriptor = try value(&reader, depth: depth + 1)
            return .described(descriptor: descriptor, try value(&reader, depth: depth + 1))
        }
    }

    /// Reads the items of a list or a map, each of which has its own format code.
    private mutating func items(
        _ code: FormatCode, _ reader: inout ByteReader, depth: Int
    ) throws(DecodingFailure) -> [AMQP10Value] {
        var inner = ByteReader(try reader.readSized(code))
        let count = try inner.readSize(code)
        var values: [AMQP10Value] = []
        for _ in 0..<count { values.append(try value(&inner, depth: depth)) }
        guard inner.isAtEnd else { throw .invalid("bytes after the last item") }
        return values
    }

    /// Reads the elements of an array, which share their descriptors and their format code.
    private mutating func elements(
        _ code: FormatCode, _ reader: inout ByteReader, depth: Int
    ) throws(DecodingFailure) -> [AMQP10Value] {
        var inner = ByteReader(try reader.readSized(code))
        let count = try inner.readSize(code)
        let valuesBefore = valuesLeft
        var descriptors: [AMQP10Value] = []
        var elementCode = try inner.readFormatCode()
        while elementCode == .described {
            descriptors.append(try value(&inner, depth: depth + descriptors.count + 1))
            // Reject other descriptors: the specification reserves them, and encoding compares them for every element.
            switch descriptors.last {
            case .ulong?: break
            case let other where other?.text?.utf8.count ?? .max <= 255: break
            default: throw .invalid("array: descriptor")
            }
            elementCode = try inner.readFormatCode()
        }
        // Each element has its own copy of the descriptors.
        try chargeValueBudget((valuesBefore - valuesLeft + descriptors.count) * count)
        if elementCode.hasNoBody {
            zeroWidthElementsLeft -= count
            guard zeroWidthElementsLeft >= 0 else { throw .invalid("array: too many elements") }
        }
        var values: [AMQP10Value] = []
        for _ in 0..<count {
            let element = try body(elementCode, &inner, depth: depth + descriptors.count)
            values.append(descriptors.reversed().reduce(element) { .described(descriptor: $1, $0) })
        }
        guard inner.isAtEnd else { throw .invalid("bytes after the last element") }
        return values
    }

    private mutating func chargeValueBudget(_ count: Int) throws(DecodingFailure) {
        valuesLeft -= count
        guard valuesLeft >= 0 else { throw .invalid("value: too many items") }
    }
}
