package import Primitives

/// A list or a map that is being written item by item, which needs no memory for its items.
package struct OpenCompound {
    /// The offset of its size.
    fileprivate let start: Int
}

extension ByteWriter {
    /// Appends a value. Numbers and texts get their shortest encoding, and other sizes have four bytes.
    package mutating func writeAMQP10(_ value: AMQP10Value) {
        switch value {
        case .boolean(let flag): writeAMQP10(flag: flag)
        case .uint(let number): writeAMQP10(uint: number)
        case .ulong(0): writeCode(.ulong0)
        case .ulong(let number) where number < 256: writeSmall(.smallUlong, number)
        case .int(let number) where Int8(exactly: number) != nil: writeSmall(.smallInt, number)
        case .long(let number) where Int8(exactly: number) != nil: writeSmall(.smallLong, number)
        case .binary(let bytes): bytes.withUnsafeBytes { writeAMQP10(binary: $0) }
        case .string(var text): text.withUTF8 { writeAMQP10(string: UnsafeRawBufferPointer($0)) }
        case .symbol(var text): text.withUTF8 { writeAMQP10(symbol: UnsafeRawBufferPointer($0)) }
        case .list(let items) where items.isEmpty: writeCode(.list0)
        case .described(let descriptor, let inner):
            writeCode(.described)
            writeAMQP10(descriptor)
            writeAMQP10(inner)
        default:
            writeConstructor(of: value)
            writeBody(of: value)
        }
    }

    package mutating func writeAMQP10(flag: Bool) { writeCode(flag ? .booleanTrue : .booleanFalse) }

    package mutating func writeAMQP10(uint number: UInt32) {
        guard number > 255 else { return number == 0 ? writeCode(.uint0) : writeSmall(.smallUint, number) }
        writeCode(.uint)
        writeBigEndian(number)
    }

    package mutating func writeAMQP10(binary bytes: UnsafeRawBufferPointer) {
        writeLength(bytes.count, .binary8, .binary32)
        write(bytes)
    }

    /// Appends a string, whose bytes must be UTF-8.
    package mutating func writeAMQP10(string bytes: UnsafeRawBufferPointer) {
        writeLength(bytes.count, .string8, .string32)
        write(bytes)
    }

    /// Appends a symbol, whose bytes must be UTF-8.
    package mutating func writeAMQP10(symbol bytes: UnsafeRawBufferPointer) {
        writeLength(bytes.count, .symbol8, .symbol32)
        write(bytes)
    }

    package mutating func beginAMQP10List() -> OpenCompound {
        writeCode(.list32)
        return beginCompound()
    }

    package mutating func beginAMQP10Map() -> OpenCompound {
        writeCode(.map32)
        return beginCompound()
    }

    /// Completes a list or a map. The keys of a map count as items too.
    package mutating func endAMQP10(_ compound: OpenCompound, itemCount: Int) {
        overwrite(at: compound.start, with: UInt32(count - compound.start - 4).byteSwapped)
        overwrite(at: compound.start + 4, with: UInt32(itemCount).byteSwapped)
    }

    mutating func writeCode(_ code: FormatCode) { write(code.rawValue) }

    private mutating func writeSmall(_ code: FormatCode, _ number: some FixedWidthInteger) {
        writeCode(code)
        write(UInt8(truncatingIfNeeded: number))
    }

    private mutating func writeLength(_ length: Int, _ short: FormatCode, _ wide: FormatCode) {
        guard length > 255 else { return writeSmall(short, length) }
        writeCode(wide)
        writeBigEndian(UInt32(length))
    }

    private mutating func beginCompound() -> OpenCompound {
        write(UInt64(0))
        return OpenCompound(start: count - 8)
    }

    /// Appends the descriptors of a value, and the format code that suits all values of its type.
    fileprivate mutating func writeConstructor(of value: AMQP10Value) {
        writeCode(value.generalCode)
        guard case .described(let descriptor, let inner) = value else { return }
        writeAMQP10(descriptor)
        writeConstructor(of: inner)
    }

    /// Appends the part of a value that follows its constructor.
    private mutating func writeBody(of value: AMQP10Value) {
        switch value {
        case .null: break
        case .boolean(let flag): write(UInt8(flag ? 1 : 0))
        case .ubyte(let number): write(number)
        case .byte(let number): write(number)
        case .ushort(let number): writeBigEndian(number)
        case .short(let number): writeBigEndian(number)
        case .uint(let number), .decimal32(let number), .char(let number): writeBigEndian(number)
        case .int(let number): writeBigEndian(number)
        case .ulong(let number), .decimal64(let number): writeBigEndian(number)
        case .long(let number), .timestamp(let number): writeBigEndian(number)
        case .float(let number): writeBigEndian(number.bitPattern)
        case .double(let number): writeBigEndian(number.bitPattern)
        case .decimal128(let bits), .uuid(let bits):
            writeBigEndian(bits.high)
            writeBigEndian(bits.low)
        case .binary(let bytes):
            writeBigEndian(UInt32(bytes.count))
            write(bytes)
        case .string(let text), .symbol(let text):
            writeBigEndian(UInt32(text.utf8.count))
            write(utf8: text)
        case .list(let items): writeItems(items)
        case .map(let pairs): writeItems(pairs.flatMap { [$0.key, $0.value] })
        case .array(let elements):
            guard value.generalCode == .array32 else { return writeItems(elements) }
            let compound = beginCompound()
            writeConstructor(of: elements.first ?? .null)
            for element in elements { writeBody(of: element) }
            endAMQP10(compound, itemCount: elements.count)
        case .described(_, let inner): writeBody(of: inner)
        }
    }

    private mutating func writeItems(_ items: [AMQP10Value]) {
        let compound = beginCompound()
        for item in items { writeAMQP10(item) }
        endAMQP10(compound, itemCount: items.count)
    }
}

extension AMQP10Value {
    /// The format code that can encode every value of this one's type.
    fileprivate var generalCode: FormatCode {
        switch self {
        case .null: .null
        case .boolean: .boolean
        case .ubyte: .ubyte
        case .ushort: .ushort
        case .uint: .uint
        case .ulong: .ulong
        case .byte: .byte
        case .short: .short
        case .int: .int
        case .long: .long
        case .float: .float
        case .double: .double
        case .decimal32: .decimal32
        case .decimal64: .decimal64
        case .decimal128: .decimal128
        case .char: .char
        case .timestamp: .timestamp
        case .uuid: .uuid
        case .binary: .binary32
        case .string: .string32
        case .symbol: .symbol32
        case .list: .list32
        case .map: .map32
        case .array(let elements): AMQP10Value.haveOneType(elements) ? .array32 : .list32
        case .described: .described
        }
    }

    private static func haveOneType(_ elements: [AMQP10Value]) -> Bool {
        guard elements.count > 1 else { return true }
        let first = elements[0].constructor
        return elements.dropFirst().allSatisfy { $0.constructor == first }
    }

    private var constructor: Bytes {
        var writer = ByteWriter()
        writer.writeConstructor(of: self)
        return writer.take()
    }
}
