/// Reads MQTT's data types (section 1.5) from the part of a packet that follows its fixed header.
struct PacketReader {
    private let buffer: UnsafeRawBufferPointer
    private(set) var offset = 0

    init(_ buffer: UnsafeRawBufferPointer) { self.buffer = buffer }

    var isAtEnd: Bool { offset == buffer.count }
    var remaining: Int { buffer.count - offset }

    mutating func bytes(_ count: Int) throws(MQTTError) -> UnsafeRawBufferPointer {
        guard count <= remaining else { throw .malformed("the packet ends in the middle of a field") }
        offset += count
        return slice(from: offset - count)
    }

    func slice(from start: Int) -> UnsafeRawBufferPointer { UnsafeRawBufferPointer(rebasing: buffer[start..<offset]) }

    mutating func byte() throws(MQTTError) -> UInt8 { try bytes(1)[0] }

    mutating func uint16() throws(MQTTError) -> UInt16 { try bytes(2).loadUnaligned(as: UInt16.self).bigEndian }

    mutating func uint32() throws(MQTTError) -> UInt32 { try bytes(4).loadUnaligned(as: UInt32.self).bigEndian }

    /// A variable byte integer, which must have its shortest form.
    mutating func varint() throws(MQTTError) -> UInt32 {
        var value: UInt32 = 0
        for position in 0..<4 {
            let digit = try byte()
            value |= UInt32(digit & 0x7F) << (7 * position)
            guard digit < 0x80 else { continue }
            guard digit != 0 || position == 0 else { throw .malformed("a length has more bytes than it needs") }
            return value
        }
        throw .malformed("a length has more than four bytes")
    }

    mutating func binary() throws(MQTTError) -> UnsafeRawBufferPointer { try bytes(Int(try uint16())) }

    /// A UTF-8 string that is passed on but not interpreted.
    mutating func text() throws(MQTTError) -> UnsafeRawBufferPointer {
        let text = try binary()
        guard MQTTText.isValid(text) else { throw .malformed("a string is not UTF-8, or contains U+0000") }
        return text
    }

    /// A UTF-8 string that identifies something.
    mutating func name(_ what: StaticString) throws(MQTTError) -> UnsafeRawBufferPointer {
        let name = try binary()
        guard MQTTText.isValid(name, isName: true) else {
            throw .malformed("the \(what) is not UTF-8, or contains a control character")
        }
        return name
    }

    mutating func packetID() throws(MQTTError) -> UInt16 {
        let id = try uint16()
        guard id != 0 else { throw .violation("the packet identifier is 0") }
        return id
    }

    func expectEnd() throws(MQTTError) {
        guard isAtEnd else { throw .malformed("the packet has \(remaining) bytes after its last field") }
    }
}

/// The rules for strings (section 1.5.4).
package enum MQTTText {
    /// The maximum length of a string or of binary data, in bytes.
    package static let maxLength = 65_535

    /// Returns whether the bytes are UTF-8 without U+0000.
    ///
    /// - Parameter isName: also refuse control characters and non-characters, as the specification allows. Names
    ///   appear in logs and listings, and many clients disconnect when they receive such a topic.
    package static func isValid(_ text: UnsafeRawBufferPointer, isName: Bool = false) -> Bool {
        guard text.count <= maxLength else { return false }
        if text.allSatisfy({ $0 >= 0x20 && $0 < 0x7F }) { return true }
        var iterator = text.makeIterator()
        var decoder = UTF8()
        while true {
            switch decoder.decode(&iterator) {
            case .emptyInput: return true
            case .error: return false
            case .scalarValue(let scalar):
                let value = scalar.value
                let isControl = value < 0x20 || 0x7F...0x9F ~= value
                let isNonCharacter = 0xFDD0...0xFDEF ~= value || value & 0xFFFE == 0xFFFE
                if value == 0 || (isName && (isControl || isNonCharacter)) { return false }
            }
        }
    }
}
