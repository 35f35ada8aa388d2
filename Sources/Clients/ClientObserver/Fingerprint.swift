import AMQP

/// What is kept of a message to recognize it again. The hashes include its exchange and routing key.
struct Fingerprint {
    var body: Int
    /// Its message ID, or else its correlation ID.
    var id: Int?
    /// The numbers and UUIDs in a body of text. One of them survives if each attempt adds a time or a count.
    var numbers: [Int] = []
    /// Whether `numbers` has all that could identify the message.
    var isPlainText = false
    var hasTime = false
}

/// Computes a ``Fingerprint`` from a message's content frames.
struct ContentReader {
    private static let numberLimit = 32

    private let route: Int
    private let findsNumbers: Bool
    private var hasher = Hasher()
    private var fingerprint = Fingerprint(body: 0)
    /// Nil before the header.
    private var remaining: UInt64?
    private var size: UInt64 = 0

    /// - Parameter findsNumbers: only a publish needs them.
    init(route: Int, findsNumbers: Bool) {
        self.route = route
        self.findsNumbers = findsNumbers
        hasher.combine(route)
    }

    /// Returns the result after the last frame.
    mutating func read(_ type: FrameType, _ payload: UnsafeRawBufferPointer) -> Fingerprint? {
        if type == .header, remaining == nil, let header = try? ContentHeader(payload: payload) {
            (remaining, size, fingerprint.isPlainText) = (header.bodySize, header.bodySize, header.bodySize == 0)
            readID(header.properties)
        } else if type == .body, let rest = remaining {
            hasher.combine(bytes: payload)
            remaining = rest - min(rest, UInt64(payload.count))
            if findsNumbers && payload.count == size { fingerprint.isPlainText = findNumbers(in: payload) }
        }
        guard remaining == 0 else { return nil }
        fingerprint.body = hasher.finalize()
        return fingerprint
    }

    private mutating func readID(_ encoded: UnsafeRawBufferPointer) {
        guard encoded.count >= 2 else { return }
        let flags = PropertyFlags(rawValue: UInt16(encoded[0]) << 8 | UInt16(encoded[1]))
        guard !flags.isDisjoint(with: [.messageID, .correlationID]),
            let properties = try? BasicProperties(decoding: encoded),
            let id = [properties.messageID, properties.correlationID].first(where: { $0?.isEmpty == false })
        else { return }
        var hasher = Hasher()
        hasher.combine(~route)
        hasher.combine(id)
        fingerprint.id = hasher.finalize()
    }

    /// Leaves out times of day, because they change with each attempt.
    ///
    /// - Returns: false if the body is not text, or has too many numbers.
    private mutating func findNumbers(in text: UnsafeRawBufferPointer) -> Bool {
        func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }
        func isHex(_ byte: UInt8) -> Bool { isDigit(byte) || (byte | 0x20) &- UInt8(ascii: "a") < 6 }
        func end(from start: Int, _ belongs: (UInt8) -> Bool) -> Int {
            text[start...].firstIndex { !belongs($0) } ?? text.count
        }
        func has(_ sign: Unicode.Scalar, at index: Int) -> Bool { index < text.count && text[index] == sign.value }
        var (index, hexEnd) = (0, 0)
        while index < text.count {
            let start = index
            index += 1
            guard text[start] >= 9 else { return false }
            guard isHex(text[start]) else { continue }
            let beginsWord = start >= hexEnd
            if beginsWord { hexEnd = end(from: start, isHex) }
            let digits = end(from: start, isDigit) - start
            if beginsWord, hexEnd - start == 8, start + 36 <= text.count,
                [8, 13, 18, 23].allSatisfy({ has("-", at: start + $0) })
            {
                index = start + 36
            } else if beginsWord && hexEnd - start >= 20 {
                index = hexEnd
            } else if digits == 4 && has("-", at: start + 4) && has("-", at: start + 7) {
                // An ISO 8601 date, and the time that may follow it.
                fingerprint.hasTime = true
                index = min(text.count, start + 10)
                guard has(":", at: index + 3) else { continue }
                index = end(from: index + 1) { isDigit($0) || ":.+".utf8.contains($0) }
                continue
            } else if digits >= 10 && (has("1", at: start) || has("2", at: start)) && (digits - 10) % 3 == 0 {
                // Seconds since 1970, or fractions of them.
                fingerprint.hasTime = true
                index = has(".", at: start + digits) ? end(from: start + digits + 1, isDigit) : start + digits
                continue
            } else if digits > 0 {
                index = start + digits
            } else {
                continue
            }
            guard fingerprint.numbers.count < Self.numberLimit else { return false }
            fingerprint.numbers.append(
                text[start..<index].reduce(route &* 0x9E37_79B9 &+ 1) { ($0 ^ Int($1)) &* 0x100_0000_01B3 })
        }
        return true
    }
}
