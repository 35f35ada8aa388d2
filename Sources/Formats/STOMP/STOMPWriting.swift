package import Primitives

// A frame is written as its command, any number of headers, and its body.
extension ByteWriter {
    package mutating func writeSTOMP(_ command: STOMPCommand) {
        write(UnsafeRawBufferPointer(command.name))
        write(UInt8(10))
    }

    /// Writes a header, unless it has a NUL byte, which many clients would read as the end of the frame.
    package mutating func writeSTOMPHeader(
        _ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, _ version: STOMPVersion
    ) {
        guard !name.contains(0) && !value.contains(0) else { return }
        writeSTOMPText(name, version, isName: true)
        write(UInt8(58))
        writeSTOMPText(value, version)
        write(UInt8(10))
    }

    package mutating func writeSTOMPHeader(
        _ name: StaticString, _ value: UnsafeRawBufferPointer, _ version: STOMPVersion
    ) {
        writeSTOMPHeader(UnsafeRawBufferPointer(name), value, version)
    }

    package mutating func writeSTOMPHeader(_ name: StaticString, _ value: String, _ version: STOMPVersion) {
        var value = value
        value.withUTF8 { writeSTOMPHeader(name, UnsafeRawBufferPointer($0), version) }
    }

    package mutating func writeSTOMPHeader(_ name: StaticString, number: UInt64) {
        write(UnsafeRawBufferPointer(name))
        write(UInt8(58))
        writeDecimal(number)
        write(UInt8(10))
    }

    /// Ends the headers and the frame. A body that is not empty gets a `content-length` header.
    package mutating func writeSTOMPBody(_ body: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0))
    {
        if !body.isEmpty { writeSTOMPHeader("content-length", number: UInt64(body.count)) }
        write(UInt8(10))
        write(body)
        write(UInt8(0))
    }

    /// Writes a header's name, or all or part of its value, with the escapes of a version.
    ///
    /// Version 1.0 has no escapes. A line feed, and a colon in a name, are escaped there nevertheless, because they
    /// would let a publisher forge headers. A carriage return is escaped only in 1.2, which is the
    /// one version in which it can end a line.
    package mutating func writeSTOMPText(_ text: UnsafeRawBufferPointer, _ version: STOMPVersion, isName: Bool = false)
    {
        guard text.contains(where: { $0 == 10 || $0 == 13 || $0 == 58 || $0 == 92 }) else { return write(text) }
        for byte in text {
            switch byte {
            case 10: write(UnsafeRawBufferPointer("\\n"))
            case 13 where version == .v1_2: write(UnsafeRawBufferPointer("\\r"))
            case 58 where version != .v1_0 || isName: write(UnsafeRawBufferPointer("\\c"))
            case 92 where version != .v1_0: write(UnsafeRawBufferPointer("\\\\"))
            default: write(byte)
            }
        }
    }

    package mutating func writeDecimal(_ number: UInt64) {
        append(maximum: 20) { base in
            var digits = 1
            var rest = number / 10
            while rest > 0 {
                digits += 1
                rest /= 10
            }
            rest = number
            for index in (0..<digits).reversed() {
                base.storeBytes(of: UInt8(48 + rest % 10), toByteOffset: index, as: UInt8.self)
                rest /= 10
            }
            return digits
        }
    }
}
