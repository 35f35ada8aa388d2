import ManagementFormat

/// The JSON text of one message in a file, in UTF-8.
package struct MessageRecord: Sendable {
    /// The line on which it starts, from 1.
    package let line: Int
    package let text: [UInt8]
}

/// Why a file of messages cannot be read or written.
package struct MessageFileFailure: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
    init(line: Int, _ reason: String) { description = "line \(line): \(reason)" }
}

/// Splits JSON Lines, a JSON array or `jq`'s indented output into objects, and buffers only one object at a time.
/// The input is UTF-8, or UTF-16 with a byte order mark. The syntax inside an object is not checked.
package struct MessageSplitter {
    private enum Encoding { case utf8, utf16BigEndian, utf16LittleEndian }

    private let sizeLimit: Int
    private var encoding: Encoding?
    /// The bytes of an incomplete UTF-16 character, or too few to tell the encoding.
    private var undecoded: [UInt8] = []
    private var line = 1
    private var previousByte: UInt8 = 0
    private var isInArray = false

    private var record: [UInt8] = []
    private var recordLine = 1
    private var depth = 0
    private var isInString = false
    private var isEscaped = false
    /// Whether the last token allows a nested object to start.
    private var expectsValue = false

    /// - Parameter sizeLimit: the longest object, in bytes.
    package init(sizeLimit: Int) { self.sizeLimit = sizeLimit }

    /// Returns the objects that end in this part of the input.
    package mutating func add(_ part: [UInt8]) throws(MessageFileFailure) -> [MessageRecord] {
        var records: [MessageRecord] = []
        let bytes = decode(part)
        var start = 0
        var index = 0
        while index < bytes.count {
            let byte = bytes[index]
            index += 1
            if depth == 0 {
                try readBetweenRecords(byte)
                start = index - 1
            } else if try readInRecord(byte) {
                try appendToRecord(bytes[start..<index])
                records.append(MessageRecord(line: recordLine, text: record))
                record = []
            }
            if byte == 0x0D || (byte == 0x0A && previousByte != 0x0D) { line += 1 }
            previousByte = byte
            if isInString && !isEscaped { index = JSONText.endOfPlainText(in: bytes, from: index) }
        }
        if depth > 0 { try appendToRecord(bytes[start...]) }
        return records
    }

    /// Checks that the input does not end in the middle.
    package func finish() throws(MessageFileFailure) {
        guard depth == 0 else { throw incompleteRecordError }
        guard !isInArray, undecoded.isEmpty || (encoding == nil && undecoded == [0x0A]) else {
            throw MessageFileFailure(line: line, "the file is truncated")
        }
    }

    private var incompleteRecordError: MessageFileFailure {
        MessageFileFailure(line: recordLine, "the message is incomplete: a closing quote or brace is missing")
    }

    private mutating func appendToRecord(_ bytes: ArraySlice<UInt8>) throws(MessageFileFailure) {
        guard record.count + bytes.count <= sizeLimit else {
            throw MessageFileFailure(line: recordLine, "the message's JSON is longer than \(sizeLimit) bytes")
        }
        record += bytes
    }

    private mutating func readBetweenRecords(_ byte: UInt8) throws(MessageFileFailure) {
        switch Unicode.Scalar(byte) {
        case "{":
            depth = 1
            recordLine = line
        case "[" where !isInArray, "]" where isInArray: isInArray.toggle()
        case " ", "\t", "\r", "\n", ",": break
        // The bytes of a byte order mark, which concatenated files also have in the middle.
        case "\u{EF}", "\u{BB}", "\u{BF}": break
        case "\0": throw MessageFileFailure(line: line, "the file is neither UTF-8 nor UTF-16 with a byte order mark")
        default: throw MessageFileFailure(line: line, "expected a JSON object, as 'warren queue export' writes it")
        }
    }

    /// - Returns: whether the byte ends the record.
    private mutating func readInRecord(_ byte: UInt8) throws(MessageFileFailure) -> Bool {
        if isInString {
            if byte == 0x0A || byte == 0x0D { throw incompleteRecordError }
            if byte == 0x22 && !isEscaped { isInString = false }
            isEscaped = byte == 0x5C && !isEscaped
            return false
        }
        guard byte > 0x20 else { return false }
        let scalar = Unicode.Scalar(byte)
        if scalar == "{" {
            guard expectsValue else { throw incompleteRecordError }
            depth += 1
        }
        if scalar == "}" { depth -= 1 }
        isInString = scalar == "\""
        expectsValue = scalar == ":" || scalar == "[" || scalar == ","
        return depth == 0
    }

    /// Converts to UTF-8. An unpaired surrogate becomes an invalid byte, which the parser then reports with its line.
    private mutating func decode(_ part: [UInt8]) -> [UInt8] {
        let bytes = undecoded + part
        if encoding == nil && bytes.count >= 2 {
            switch (bytes[0], bytes[1]) {
            case (0xFE, 0xFF): encoding = .utf16BigEndian
            case (0xFF, 0xFE): encoding = .utf16LittleEndian
            default: encoding = .utf8
            }
        }
        undecoded = []
        if encoding == .utf8 { return bytes }
        let highByteOffset = encoding == .utf16BigEndian ? 0 : 1
        var units = stride(from: 0, to: bytes.count - 1, by: 2).map { (index: Int) -> UInt16 in
            let (upper, lower) = (bytes[index + highByteOffset], bytes[index + 1 - highByteOffset])
            return UInt16(upper) << 8 | UInt16(lower)
        }
        if let last = units.last, UTF16.isLeadSurrogate(last) { units.removeLast() }
        undecoded = Array(bytes.dropFirst(units.count * 2))
        var text: [UInt8] = []
        var input = units.makeIterator()
        var decoder = UTF16()
        while true {
            switch decoder.decode(&input) {
            case .scalarValue(let scalar): UTF8.encode(scalar) { text.append($0) }
            case .error: text.append(0xFF)
            case .emptyInput: return text
            }
        }
    }
}
