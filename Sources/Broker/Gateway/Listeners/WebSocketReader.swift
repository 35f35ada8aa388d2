/// Turns the frames that a WebSocket client sends (RFC 6455) back into a byte stream.
///
/// NIOWebSocket's decoder buffers each frame until it is complete. A client may send a whole message of many megabytes
/// as one frame, which would bypass the limits before the login and the memory budget for large messages. This reader
/// passes payload on as it arrives, so a WebSocket has the same bounds as a plain socket.
package struct WebSocketReader {
    package enum Event: Hashable, Sendable {
        /// Payload of a text or binary message, unmasked in place at these offsets.
        /// Contrary to RFC 6455, text is not checked for valid UTF-8, so that a client can send binary packets or
        /// bodies in text messages.
        case data(Range<Int>)
        case ping([UInt8])
        case close
    }

    package struct Violation: Error, Hashable, Sendable {
        package var reason: String
    }

    /// The header of the current frame, as far as it has arrived.
    private var header: [UInt8] = []
    /// The payload bytes of the current frame that are still to come; nil while its header is incomplete.
    private var remaining: UInt64?
    /// The masking key, rotated so that its lowest byte applies to the next payload byte.
    private var mask: UInt32 = 0
    private var controlPayload: [UInt8] = []
    private var isInFragmentedMessage = false

    package init() {}

    /// Reads from `bytes` at `offset` and advances it. Returns nil when all bytes are consumed.
    package mutating func next(_ bytes: UnsafeMutableRawBufferPointer, at offset: inout Int) throws(Violation) -> Event?
    {
        while offset < bytes.count || remaining == 0 {
            guard let expected = remaining else {
                header.append(bytes[offset])
                offset += 1
                try parseHeader()
                continue
            }
            let range = offset..<offset + Int(min(expected, UInt64(bytes.count - offset)))
            unmask(UnsafeMutableRawBufferPointer(rebasing: bytes[range]))
            offset = range.upperBound
            let opcode = header[0] & 15
            let isComplete = UInt64(range.count) == expected
            remaining = isComplete ? nil : expected - UInt64(range.count)
            if isComplete { header.removeAll(keepingCapacity: true) }
            guard opcode >= 8 else {
                if range.isEmpty { continue }
                return .data(range)
            }
            controlPayload += bytes[range]
            guard isComplete else { continue }
            defer { controlPayload = [] }
            if opcode == 8 { return .close }
            if opcode == 9 { return .ping(controlPayload) }
        }
        return nil
    }

    private mutating func parseHeader() throws(Violation) {
        guard header.count >= 2 else { return }
        let isFinal = header[0] & 0x80 != 0
        let opcode = header[0] & 15
        let shortLength = header[1] & 0x7F
        guard header[0] & 0x70 == 0 else {
            throw Violation(reason: "a frame uses an extension that was not negotiated")
        }
        guard header[1] & 0x80 != 0 else { throw Violation(reason: "a frame is not masked") }
        let lengthSize = shortLength == 127 ? 8 : shortLength == 126 ? 2 : 0
        guard header.count == 2 + lengthSize + 4 else { return }
        switch opcode {
        case 0...2:
            guard (opcode == 0) == isInFragmentedMessage else { throw Violation(reason: "fragments are out of order") }
            isInFragmentedMessage = !isFinal
        case 8...10:
            guard isFinal && lengthSize == 0 else {
                throw Violation(reason: "a control frame is too long or fragmented")
            }
            guard opcode != 8 || shortLength != 1 else {
                throw Violation(reason: "a Close frame has half a status code")
            }
        default: throw Violation(reason: "a frame has the unknown opcode \(opcode)")
        }
        remaining =
            lengthSize == 0 ? UInt64(shortLength) : header[2..<2 + lengthSize].reduce(0) { $0 << 8 | UInt64($1) }
        mask = header.suffix(4).reversed().reduce(0) { $0 << 8 | UInt32($1) }
    }

    private mutating func unmask(_ bytes: UnsafeMutableRawBufferPointer) {
        let wideMask = (UInt64(mask) << 32 | UInt64(mask)).littleEndian
        let alignedLength = bytes.count & ~7
        for offset in stride(from: 0, to: alignedLength, by: 8) {
            let word = bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self)
            bytes.storeBytes(of: word ^ wideMask, toByteOffset: offset, as: UInt64.self)
        }
        for offset in alignedLength..<bytes.count {
            bytes[offset] ^= UInt8(truncatingIfNeeded: mask)
            mask = mask >> 8 | mask << 24
        }
    }
}
