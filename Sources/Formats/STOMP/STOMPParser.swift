import Primitives

/// Why bytes are not a frame. The stream cannot be parsed any further.
package enum STOMPSyntaxError: Error, Hashable, Sendable {
    /// The first line, truncated to a few bytes, is not a command.
    case unknownCommand([UInt8])
    case headerWithoutColon
    case unknownEscape
    /// A NUL byte came before the empty line that ends the headers.
    case endedInHeaders
    case invalidContentLength
    /// The byte after `content-length` bytes of body is not NUL.
    case missingTerminator
    case tooManyHeaders(limit: Int)
    case headerTooLong(limit: Int)
    case headTooLong(limit: Int)
    case bodyTooLong(limit: Int)

    /// One sentence for the sender.
    package var text: String {
        switch self {
        case .unknownCommand(let line):
            "Could not interpret command \(String(decoding: line, as: UTF8.self).debugDescription)"
        case .headerWithoutColon: "A header line has no colon"
        case .unknownEscape: "A header has an undefined escape sequence; write a backslash as two backslashes"
        case .endedInHeaders: "The frame ends before the empty line that must follow its headers"
        case .invalidContentLength: "The content-length header is not a number"
        case .missingTerminator: "The body is longer than its content-length header, which must count bytes"
        case .tooManyHeaders(let limit): "The frame has more than \(limit) headers"
        case .headerTooLong(let limit): "A header is longer than \(limit) bytes"
        case .headTooLong(let limit): "The frame's headers are longer than \(limit) bytes"
        case .bodyTooLong(let limit): "The frame's body is longer than \(limit) bytes"
        }
    }
}

/// The largest frames that a parser accepts. Lengths are in bytes.
package struct STOMPLimits: Sendable {
    package var headerCount = 100
    package var headerLength = 100 << 10
    /// The command and all headers together.
    package var headLength = 256 << 10
    package var bodyLength = 16 << 20

    package init() {}
}

/// Splits a byte stream into STOMP frames. A frame allocates nothing once the parser's buffers have grown.
/// The parser accepts more than the specifications, because real clients need it: CR LF ends a line in every version,
/// version 1.1 has the escape `\r`, and a colon in a value need not be escaped.
///
/// The caller keeps the bytes of an incomplete frame and passes them again with more. The parser remembers how far it
/// got, so each byte is examined once however the input is split across reads.
package final class STOMPParser {
    private static let commandLimit = 32
    /// Larger buffers for headers are not kept for the next frame.
    private static let retainedBufferLimit = 4 << 10

    /// Decides which escapes headers have.
    package var version = STOMPVersion.v1_0
    package var limits = STOMPLimits()

    // The state of the current frame. Offsets are relative to its first byte.
    private var command: STOMPCommand?
    private var text = ByteWriter()
    private var fields: [STOMPFrame.Field] = []
    private var headerLines = 0
    private var lineStart = 0
    private var scanOffset = 0
    private var bodyStart: Int?
    private var contentLength: Int?

    package init() {}

    /// The largest size that the incomplete frame can have.
    package var largestFrameSize: Int { (bodyStart ?? limits.headLength) + (contentLength ?? limits.bodyLength) + 1 }

    /// The part of a frame that was parsed before an error, without a body; nil if not even its command is known.
    package var partialFrame: STOMPFrame? {
        command.map { frame($0, body: UnsafeRawBufferPointer(start: nil, count: 0)) }
    }

    /// Parses the frame at `offset` and advances past it. Heart-beats before it are skipped.
    ///
    /// - Returns: nil if the frame is incomplete. `offset` is then at its first byte.
    package func next(_ buffer: UnsafeRawBufferPointer, at offset: inout Int) throws(STOMPSyntaxError) -> STOMPFrame? {
        if scanOffset == 0 {
            while offset < buffer.count, buffer[offset] == 10 || buffer[offset] == 13 { offset += 1 }
            guard offset < buffer.count else { return nil }
            begin()
        }
        let bytes = UnsafeRawBufferPointer(rebasing: buffer[offset...])
        while bodyStart == nil { guard try parseLine(bytes) else { return nil } }
        guard let command, let start = bodyStart, let end = try bodyEnd(bytes, from: start) else { return nil }
        offset += end + 1
        scanOffset = 0
        return frame(command, body: UnsafeRawBufferPointer(rebasing: bytes[start..<end]))
    }

    private func frame(_ command: STOMPCommand, body: UnsafeRawBufferPointer) -> STOMPFrame {
        STOMPFrame(command: command, body: body, text: text.withUnsafeBytes { $0 }, fields: fields)
    }

    private func begin() {
        if text.count > STOMPParser.retainedBufferLimit { text = ByteWriter() } else { text.removeAll() }
        fields.removeAll(keepingCapacity: true)
        command = nil
        bodyStart = nil
        contentLength = nil
        lineStart = 0
        headerLines = 0
    }

    /// Returns false if the next line of the head is incomplete.
    private func parseLine(_ bytes: UnsafeRawBufferPointer) throws(STOMPSyntaxError) -> Bool {
        // One more byte than the limit is allowed for a CR.
        let lineLimit = lineStart + 1 + (command == nil ? STOMPParser.commandLimit : limits.headerLength)
        let scanLimit = min(bytes.count, min(lineLimit, limits.headLength) + 1)
        var end = scanOffset
        while end < scanLimit, bytes[end] != 10, bytes[end] != 0 { end += 1 }
        scanOffset = end
        guard end < scanLimit && bytes[end] == 10 else {
            if command == nil && (end < scanLimit || end > lineLimit) {
                throw .unknownCommand(Array(bytes[..<scanLimit]))
            }
            if end < scanLimit { throw .endedInHeaders }
            if end > lineLimit { throw .headerTooLong(limit: limits.headerLength) }
            if end > limits.headLength { throw .headTooLong(limit: limits.headLength) }
            return false
        }
        let line = UnsafeRawBufferPointer(
            rebasing: bytes[lineStart..<(end > lineStart && bytes[end - 1] == 13 ? end - 1 : end)])
        lineStart = end + 1
        scanOffset = end + 1
        if let command {
            if line.isEmpty { try endHead(command) } else { try parseHeader(line, command.escaping(in: version)) }
        } else {
            command = STOMPCommand(line)
            if command == nil { throw .unknownCommand(Array(line)) }
        }
        return true
    }

    private func parseHeader(_ line: UnsafeRawBufferPointer, _ escaping: STOMPVersion) throws(STOMPSyntaxError) {
        headerLines += 1
        guard headerLines <= limits.headerCount else { throw .tooManyHeaders(limit: limits.headerCount) }
        guard let colon = line.firstIndex(of: 58) else { throw .headerWithoutColon }
        let start = text.count
        try append(UnsafeRawBufferPointer(rebasing: line[..<colon]), escaping)
        let valueStart = text.count
        try append(UnsafeRawBufferPointer(rebasing: line[(colon + 1)...]), escaping)
        let isRepeated = text.withUnsafeBytes { text in
            fields.contains {
                $0.valueStart - $0.start == valueStart - start
                    && text[$0.start..<$0.valueStart].elementsEqual(text[start..<valueStart])
            }
        }
        if !isRepeated { fields.append(STOMPFrame.Field(start: start, valueStart: valueStart, end: text.count)) }
    }

    private func append(_ part: UnsafeRawBufferPointer, _ escaping: STOMPVersion) throws(STOMPSyntaxError) {
        guard escaping != .v1_0, part.contains(92) else { return text.write(part) }
        var bytes = part.makeIterator()
        while let byte = bytes.next() {
            guard byte == 92 else {
                text.write(byte)
                continue
            }
            switch bytes.next() {
            case UInt8(ascii: "n"): text.write(UInt8(10))
            case UInt8(ascii: "c"): text.write(UInt8(58))
            case 92: text.write(UInt8(92))
            // Version 1.1 does not define this escape, but clients that also speak 1.2 send it.
            case UInt8(ascii: "r"): text.write(UInt8(13))
            default: throw .unknownEscape
            }
        }
    }

    private func endHead(_ command: STOMPCommand) throws(STOMPSyntaxError) {
        if let header = frame(command, body: UnsafeRawBufferPointer(start: nil, count: 0))["content-length"] {
            guard let length = UnsafeRawBufferPointer(rebasing: header.drop { $0 == 32 }).decimal else {
                throw .invalidContentLength
            }
            guard length <= limits.bodyLength else { throw .bodyTooLong(limit: limits.bodyLength) }
            contentLength = Int(length)
        }
        bodyStart = scanOffset
    }

    /// Returns the offset of the NUL that ends the frame, or nil if it has not arrived.
    private func bodyEnd(_ bytes: UnsafeRawBufferPointer, from start: Int) throws(STOMPSyntaxError) -> Int? {
        if let contentLength {
            guard start + contentLength < bytes.count else { return nil }
            guard bytes[start + contentLength] == 0 else { throw .missingTerminator }
            return start + contentLength
        }
        var end = scanOffset
        // This skips eight bytes at a time while none of them is zero.
        while end + 8 <= bytes.count {
            let word = bytes.loadUnaligned(fromByteOffset: end, as: UInt64.self)
            guard (word &- 0x0101_0101_0101_0101) & ~word & 0x8080_8080_8080_8080 == 0 else { break }
            end += 8
        }
        while end < bytes.count, bytes[end] != 0 { end += 1 }
        scanOffset = end
        guard end - start <= limits.bodyLength else { throw .bodyTooLong(limit: limits.bodyLength) }
        return end < bytes.count ? end : nil
    }
}
