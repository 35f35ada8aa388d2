import Primitives

/// The described lists of the transport, messaging, transaction and security layers, by their numeric descriptors.
enum CompositeType: UInt8, CaseIterable {
    case open = 0x10
    case begin, attach, flow, transfer, disposition, detach, end, close
    case error = 0x1D
    case received = 0x23
    case accepted, rejected, released, modified, source, target
    case coordinator = 0x30
    case declare, discharge, declared, transactionalState
    case saslMechanisms = 0x40
    case saslInit, saslChallenge, saslResponse, saslOutcome

    /// The name in the specification, such as `sasl-init`.
    var name: String { "\(self)".map { $0.isUppercase ? "-" + $0.lowercased() : String($0) }.joined() }

    fileprivate static let bySymbol = Dictionary(uniqueKeysWithValues: allCases.map { ("amqp:\($0.name):list", $0) })
}

/// Reads the fields of a composite in order. Fields after the end of its list are null, and surplus ones are ignored.
///
/// Reading a number, a flag or bytes in place allocates nothing.
struct FieldReader {
    let type: CompositeType
    private var reader: ByteReader
    private var remaining: Int

    init(_ outer: inout ByteReader) throws(DecodingFailure) {
        guard try outer.readFormatCode() == .described else { throw .invalid("a composite has no descriptor") }
        let type: CompositeType? =
            if let number = try outer.readUnsigned() {
                UInt8(exactly: number).flatMap { CompositeType(rawValue: $0) }
            } else if case .symbol(let name) = try outer.readAMQP10Value() {
                CompositeType.bySymbol[name]
            } else {
                nil
            }
        guard let type else { throw .invalid("a composite has an unknown descriptor") }
        self.type = type
        switch try outer.readFormatCode() {
        case .list0:
            reader = ByteReader(UnsafeRawBufferPointer(start: nil, count: 0))
            remaining = 0
        case let code where code == .list8 || code == .list32:
            reader = ByteReader(try outer.readSized(code))
            remaining = try reader.readSize(code)
        default: throw .invalid("\(type.name) is not a list")
        }
    }

    func invalid(_ field: StaticString) -> DecodingFailure { .invalid("\(type.name) has an invalid \(field)") }

    func required<Value>(_ value: Value?, _ field: StaticString) throws(DecodingFailure) -> Value {
        guard let value else { throw .invalid("\(type.name) has no \(field)") }
        return value
    }

    /// Moves to the next field, and returns whether it has a value to read.
    @inline(__always)
    private mutating func advance() throws(DecodingFailure) -> Bool {
        guard remaining > 0 else { return false }
        remaining -= 1
        var lookaheadReader = reader
        guard try lookaheadReader.readFormatCode() == .null else { return true }
        reader = lookaheadReader
        return false
    }

    mutating func skip(_ count: Int = 1) throws(DecodingFailure) {
        for _ in 0..<count where try advance() { try reader.skipAMQP10Value() }
    }

    mutating func value() throws(DecodingFailure) -> AMQP10Value? { try advance() ? try reader.readAMQP10Value() : nil }

    mutating func flag(_ field: StaticString) throws(DecodingFailure) -> Bool? {
        guard try advance() else { return nil }
        guard let flag = try reader.readFlag() else { throw invalid(field) }
        return flag
    }

    /// Reads an unsigned number of any width, as long as it fits.
    mutating func number<Number: FixedWidthInteger>(_ field: StaticString) throws(DecodingFailure) -> Number? {
        guard try advance() else { return nil }
        guard let number = try reader.readUnsigned().flatMap({ Number(exactly: $0) }) else { throw invalid(field) }
        return number
    }

    mutating func choice<Choice: RawRepresentable<UInt8>>(_ field: StaticString) throws(DecodingFailure) -> Choice? {
        guard let number: UInt8 = try number(field) else { return nil }
        guard let choice = Choice(rawValue: number) else { throw invalid(field) }
        return choice
    }

    /// Accepts both a string and a symbol, because clients confuse the two types.
    mutating func text(_ field: StaticString) throws(DecodingFailure) -> String? {
        guard let value = try value() else { return nil }
        guard let text = value.text else { throw invalid(field) }
        return text
    }

    mutating func symbols(_ field: StaticString) throws(DecodingFailure) -> [String] {
        let items: [AMQP10Value] =
            switch try value() {
            case nil: []
            case .array(let items)?, .list(let items)?: items
            case let single?: [single]
            }
        let symbols = items.compactMap(\.text)
        guard symbols.count == items.count else { throw invalid(field) }
        return symbols
    }

    mutating func map(_ field: StaticString) throws(DecodingFailure) -> [AMQP10Value.Pair] {
        switch try value() {
        case nil: return []
        case .map(let pairs)?: return pairs
        default: throw invalid(field)
        }
    }

    mutating func binaryInPlace(_ field: StaticString) throws(DecodingFailure) -> UnsafeRawBufferPointer? {
        guard try advance() else { return nil }
        let code = try reader.readFormatCode()
        guard code == .binary8 || code == .binary32 else { throw invalid(field) }
        return try reader.readSized(code)
    }

    mutating func binary(_ field: StaticString) throws(DecodingFailure) -> Bytes? {
        try binaryInPlace(field).map { Bytes(copying: $0) }
    }

    mutating func composite<Value>(
        _ read: (inout FieldReader) throws(DecodingFailure) -> Value
    ) throws(DecodingFailure) -> Value? {
        guard try advance() else { return nil }
        var inner = try FieldReader(&reader)
        return try read(&inner)
    }

    func unexpected(as role: StaticString) -> DecodingFailure { .invalid("\(type.name) is not \(role)") }
}

/// Writes the fields of a composite in order, and leaves out the null ones at its end.
struct FieldWriter: ~Copyable {
    fileprivate var writer: ByteWriter
    fileprivate var count = 0
    /// The null fields since the last one with a value.
    private var pendingNulls = 0

    fileprivate init(_ writer: consuming ByteWriter) { self.writer = writer }

    mutating func field<Value>(_ value: Value?, _ write: (inout ByteWriter, Value) -> Void) {
        guard let value else {
            pendingNulls += 1
            return
        }
        for _ in 0..<pendingNulls { writer.writeCode(.null) }
        count = count + pendingNulls + 1
        pendingNulls = 0
        write(&writer, value)
    }

    mutating func skip(_ count: Int = 1) { pendingNulls += count }
    mutating func value(_ value: AMQP10Value?) { field(value) { $0.writeAMQP10($1) } }
    mutating func uint(_ number: UInt32?) { field(number) { $0.writeAMQP10(uint: $1) } }
    mutating func string(_ text: String?) { value(text.map(AMQP10Value.string)) }
    mutating func symbol(_ text: String?) { value(text.map(AMQP10Value.symbol)) }
    mutating func binary(_ bytes: Bytes?) { value(bytes.map(AMQP10Value.binary)) }
    mutating func map(_ pairs: [AMQP10Value.Pair]) { value(pairs.isEmpty ? nil : .map(pairs)) }
    mutating func symbols(_ texts: [String]) { value(texts.isEmpty ? nil : .array(texts.map(AMQP10Value.symbol))) }

    /// Writes a flag whose default is false.
    mutating func flag(_ flag: Bool) { field(flag ? flag : nil) { $0.writeAMQP10(flag: $1) } }
}

extension ByteWriter {
    mutating func writeComposite(_ type: CompositeType, _ body: (inout FieldWriter) -> Void) {
        writeDescriptor(type)
        let list = beginAMQP10List()
        // The fields borrow the buffer by moving it, so nothing is copied.
        var fields = FieldWriter(ByteWriter())
        swap(&self, &fields.writer)
        body(&fields)
        swap(&self, &fields.writer)
        endAMQP10(list, itemCount: fields.count)
    }

    mutating func writeEmptyComposite(_ type: CompositeType) {
        writeDescriptor(type)
        writeCode(.list0)
    }

    private mutating func writeDescriptor(_ type: CompositeType) {
        writeCode(.described)
        writeCode(.smallUlong)
        write(type.rawValue)
    }
}
