package import Primitives

/// One AMQP 1.0 value in its encoding. It is read in place, so it must not outlive its buffer.
package struct EncodedValue {
    package let bytes: UnsafeRawBufferPointer

    /// Takes the next value by its size, without checking its contents.
    package init(reading reader: inout ByteReader) throws(DecodingFailure) {
        var lookaheadReader = reader
        try lookaheadReader.skipAMQP10Value()
        bytes = try reader.readBytes(lookaheadReader.offset - reader.offset)
    }

    /// Numbers and flags are decoded without allocating memory.
    package func decoded() throws(DecodingFailure) -> AMQP10Value {
        var reader = ByteReader(bytes)
        return try reader.readAMQP10Value()
    }

    package var isNull: Bool { bytes[0] == FormatCode.null.rawValue }

    package var flag: Bool? {
        var reader = ByteReader(bytes)
        return try? reader.readFlag()
    }

    /// The value of an integer of any type, or of a timestamp; nil for other values.
    package var integer: Int64? {
        var reader = ByteReader(bytes)
        if let number = try? reader.readUnsigned() { return Int64(exactly: number) }
        // Only values of a fixed size can be numbers.
        return (5...8).contains(bytes[0] >> 4) ? (try? decoded())?.integer : nil
    }

    /// The contents of a string, a symbol or a binary value; nil for other types.
    package var contents: UnsafeRawBufferPointer? {
        switch bytes[0] >> 4 {
        case 0xA: UnsafeRawBufferPointer(rebasing: bytes[2...])
        case 0xB: UnsafeRawBufferPointer(rebasing: bytes[5...])
        default: nil
        }
    }

    /// Passes the items of a list to `visit`, with their positions. Null counts as an empty list.
    package func forEachItem(_ visit: (Int, EncodedValue) throws(DecodingFailure) -> Void) throws(DecodingFailure) {
        guard let items = try items(.list8, .list32) else { return }
        var reader = items.reader
        for position in 0..<items.count { try visit(position, try EncodedValue(reading: &reader)) }
    }

    /// Passes the pairs of a map to `visit`. Null counts as an empty map.
    package func forEachPair(
        _ visit: (_ key: EncodedValue, _ value: EncodedValue) throws(DecodingFailure) -> Void
    ) throws(DecodingFailure) {
        guard let items = try items(.map8, .map32) else { return }
        guard items.count.isMultiple(of: 2) else { throw .invalid("map: a key without a value") }
        var reader = items.reader
        for _ in 0..<items.count / 2 {
            try visit(try EncodedValue(reading: &reader), try EncodedValue(reading: &reader))
        }
    }

    private func items(
        _ short: FormatCode, _ wide: FormatCode
    ) throws(DecodingFailure) -> (reader: ByteReader, count: Int)? {
        var outer = ByteReader(bytes)
        let code = try outer.readFormatCode()
        if code == .null || (code == .list0 && short == .list8) { return nil }
        guard code == short || code == wide else {
            throw .invalid("section: not a \(short == .list8 ? "list" : "map")")
        }
        var reader = ByteReader(try outer.readSized(code))
        let count = try reader.readSize(code)
        return (reader, count)
    }
}

extension MessageSection {
    /// Passes each section of an encoded message to `visit`, without decoding it.
    ///
    /// - Parameter visit: gets the section's type, its value, and its bytes including the descriptor.
    package static func forEach(
        in message: UnsafeRawBufferPointer,
        _ visit: (MessageSection, EncodedValue, UnsafeRawBufferPointer) throws(DecodingFailure) -> Void
    ) throws(DecodingFailure) {
        var reader = ByteReader(message)
        repeat {
            let start = reader.offset
            let section = try MessageSection(reading: &reader)
            let value = try EncodedValue(reading: &reader)
            try visit(section, value, UnsafeRawBufferPointer(rebasing: message[start..<reader.offset]))
        } while !reader.isAtEnd
    }
}

extension AMQP10Value {
    /// The value of any integer type, or of a timestamp, that fits.
    package var integer: Int64? {
        switch self {
        case .ubyte(let number): Int64(number)
        case .ushort(let number): Int64(number)
        case .uint(let number): Int64(number)
        case .ulong(let number): Int64(exactly: number)
        case .byte(let number): Int64(number)
        case .short(let number): Int64(number)
        case .int(let number): Int64(number)
        case .long(let number), .timestamp(let number): number
        default: nil
        }
    }
}

extension [AMQP10Value.Pair] {
    /// The value of the first pair whose key is this string or symbol.
    package subscript(key name: String) -> AMQP10Value? { first { $0.key.text == name }?.value }
}
