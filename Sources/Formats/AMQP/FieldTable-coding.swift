public import Primitives

extension FieldTable {
    /// The maximum nesting depth of tables and arrays. The specification has no limit, but recursion needs one.
    public static let maximumDepth = 64

    /// Validates the fields of a table (without its length prefix), without decoding them.
    ///
    /// - Throws: like `ByteReader.readFieldTable`. A table that passes can be decoded.
    public static func validate(fields: UnsafeRawBufferPointer) throws(DecodingFailure) {
        var reader = ByteReader(fields)
        try reader.skipFields(depth: 1)
    }
}

extension ByteReader {
    /// Reads a field table with its length prefix.
    ///
    /// - Throws: for a length beyond the input, an unknown type tag, or more than `FieldTable.maximumDepth` levels.
    public mutating func readFieldTable() throws(DecodingFailure) -> FieldTable { try readFieldTable(depth: 1) }

    private mutating func readFieldTable(depth: Int) throws(DecodingFailure) -> FieldTable {
        guard depth <= FieldTable.maximumDepth else { throw .invalid("field table: too deep") }
        var inner = ByteReader(try readLongBytes())
        var table = FieldTable()
        while !inner.isAtEnd {
            let name = try inner.readShortBytes()
            table.fields.append(FieldTable.Field(name, try inner.readFieldValue(depth: depth)))
        }
        return table
    }

    private mutating func readFieldArray(depth: Int) throws(DecodingFailure) -> [FieldValue] {
        guard depth <= FieldTable.maximumDepth else { throw .invalid("field table: too deep") }
        var inner = ByteReader(try readLongBytes())
        var values: [FieldValue] = []
        while !inner.isAtEnd { values.append(try inner.readFieldValue(depth: depth)) }
        return values
    }

    mutating func readFieldValue(depth: Int) throws(DecodingFailure) -> FieldValue {
        switch try read(UInt8.self) {
        case FieldTag.string:
            let bytes = try readLongBytes()
            guard let text = String(validating: bytes, as: UTF8.self) else {
                return .illFormedString(Bytes(copying: bytes))
            }
            return .string(text)
        case FieldTag.bool: return .bool(try read(UInt8.self) != 0)
        case FieldTag.int8: return .int8(try read(Int8.self))
        case FieldTag.uint8: return .uint8(try read(UInt8.self))
        case FieldTag.int16: return .int16(try readBigEndian(Int16.self))
        case FieldTag.uint16: return .uint16(try readBigEndian(UInt16.self))
        case FieldTag.int32: return .int32(try readBigEndian(Int32.self))
        case FieldTag.uint32: return .uint32(try readBigEndian(UInt32.self))
        case FieldTag.int64, FieldTag.alternateInt64: return .int64(try readBigEndian(Int64.self))
        case FieldTag.float: return .float(Float(bitPattern: try readBigEndian(UInt32.self)))
        case FieldTag.double: return .double(Double(bitPattern: try readBigEndian(UInt64.self)))
        case FieldTag.decimal:
            let scale = try read(UInt8.self)
            return .decimal(scale: scale, value: try readBigEndian(UInt32.self))
        case FieldTag.bytes: return .bytes(try readLongString())
        case FieldTag.array: return .array(try readFieldArray(depth: depth + 1))
        case FieldTag.timestamp: return .timestamp(try readBigEndian(UInt64.self))
        case FieldTag.table: return .table(try readFieldTable(depth: depth + 1))
        case FieldTag.void: return .void
        default: throw .invalid("field type")
        }
    }

    fileprivate mutating func skipFields(depth: Int) throws(DecodingFailure) {
        guard depth <= FieldTable.maximumDepth else { throw .invalid("field table: too deep") }
        while !isAtEnd {
            _ = try readShortBytes()
            try skipFieldValue(depth: depth)
        }
    }

    mutating func skipFieldValue(depth: Int) throws(DecodingFailure) {
        switch try read(UInt8.self) {
        case FieldTag.string, FieldTag.bytes: _ = try readLongBytes()
        case FieldTag.bool, FieldTag.int8, FieldTag.uint8: try skip(1)
        case FieldTag.int16, FieldTag.uint16: try skip(2)
        case FieldTag.int32, FieldTag.uint32, FieldTag.float: try skip(4)
        case FieldTag.decimal: try skip(5)
        case FieldTag.int64, FieldTag.alternateInt64, FieldTag.double, FieldTag.timestamp: try skip(8)
        case FieldTag.void: break
        case FieldTag.table:
            var inner = ByteReader(try readLongBytes())
            try inner.skipFields(depth: depth + 1)
        case FieldTag.array:
            guard depth < FieldTable.maximumDepth else { throw .invalid("field table: too deep") }
            var inner = ByteReader(try readLongBytes())
            while !inner.isAtEnd { try inner.skipFieldValue(depth: depth + 1) }
        default: throw .invalid("field type")
        }
    }
}

extension ByteWriter {
    /// Appends a field table with its length prefix.
    public mutating func writeFieldTable(_ table: FieldTable) {
        let start = count
        writeBigEndian(UInt32(0))
        writeFields(table)
        overwriteBigEndian(at: start, with: UInt32(count - start - 4))
    }

    /// Appends the fields of a table without a length prefix.
    mutating func writeFields(_ table: FieldTable) {
        for field in table.fields {
            writeShortString(field.name, original: field.originalName)
            writeFieldValue(field.value)
        }
    }

    /// Appends a type tag and the value.
    public mutating func writeFieldValue(_ value: FieldValue) {
        switch value {
        case .bool(let value): write(tag: FieldTag.bool, value ? 1 : 0 as UInt8)
        case .int8(let value): write(tag: FieldTag.int8, value)
        case .uint8(let value): write(tag: FieldTag.uint8, value)
        case .int16(let value): write(tag: FieldTag.int16, value)
        case .uint16(let value): write(tag: FieldTag.uint16, value)
        case .int32(let value): write(tag: FieldTag.int32, value)
        case .uint32(let value): write(tag: FieldTag.uint32, value)
        case .int64(let value): write(tag: FieldTag.int64, value)
        case .float(let value): write(tag: FieldTag.float, value.bitPattern)
        case .double(let value): write(tag: FieldTag.double, value.bitPattern)
        case .timestamp(let value): write(tag: FieldTag.timestamp, value)
        case .decimal(let scale, let value):
            write(tag: FieldTag.decimal, scale)
            writeBigEndian(value)
        case .string(let text):
            write(FieldTag.string)
            writeLongString(text)
        case .illFormedString(let bytes):
            write(FieldTag.string)
            writeLongString(bytes)
        case .bytes(let bytes):
            write(FieldTag.bytes)
            writeLongString(bytes)
        case .array(let values):
            write(FieldTag.array)
            let start = count
            writeBigEndian(UInt32(0))
            for value in values { writeFieldValue(value) }
            overwriteBigEndian(at: start, with: UInt32(count - start - 4))
        case .table(let table):
            write(FieldTag.table)
            writeFieldTable(table)
        case .void: write(FieldTag.void)
        }
    }

    private mutating func write(tag: UInt8, _ value: some FixedWidthInteger & BitwiseCopyable) {
        write(tag)
        writeBigEndian(value)
    }
}

enum FieldTag {
    static let bool = UInt8(ascii: "t")
    static let int8 = UInt8(ascii: "b")
    static let uint8 = UInt8(ascii: "B")
    static let int16 = UInt8(ascii: "s")
    static let uint16 = UInt8(ascii: "u")
    static let int32 = UInt8(ascii: "I")
    static let uint32 = UInt8(ascii: "i")
    static let int64 = UInt8(ascii: "l")
    static let alternateInt64 = UInt8(ascii: "L")
    static let float = UInt8(ascii: "f")
    static let double = UInt8(ascii: "d")
    static let decimal = UInt8(ascii: "D")
    static let string = UInt8(ascii: "S")
    static let bytes = UInt8(ascii: "x")
    static let array = UInt8(ascii: "A")
    static let timestamp = UInt8(ascii: "T")
    static let table = UInt8(ascii: "F")
    static let void = UInt8(ascii: "V")
}
