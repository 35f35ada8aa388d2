/// Finds a text among bytes in linear time (Knuth, Morris and Pratt).
struct TextSearch: Sendable {
    /// Not empty.
    private let text: [UInt8]
    /// For each prefix of the text, the length of the longest shorter prefix with which it ends.
    private var failureTable = [0]

    /// Returns nil for the empty text, which matches every subject.
    init?(_ string: String) {
        guard !string.isEmpty else { return nil }
        text = Array(string.utf8)
        var matched = 0
        for byte in text.dropFirst() {
            matched = advance(matched, by: byte)
            failureTable.append(matched)
        }
    }

    func occurs(in subject: UnsafeRawBufferPointer) -> Bool {
        var (offset, matched) = (0, 0)
        while matched < text.count {
            if matched == 0 { offset = nextCandidateOffset(in: subject, from: offset) }
            guard offset < subject.count else { return false }
            matched = advance(matched, by: subject[offset])
            offset += 1
        }
        return true
    }

    private func advance(_ matched: Int, by byte: UInt8) -> Int {
        var matched = matched
        while matched > 0 && text[matched] != byte { matched = failureTable[matched - 1] }
        return text[matched] == byte ? matched + 1 : 0
    }

    /// Skips, eight at a time, the offsets at which the text's first or last byte does not fit.
    private func nextCandidateOffset(in subject: UnsafeRawBufferPointer, from start: Int) -> Int {
        let ones: UInt64 = 0x0101_0101_0101_0101
        let span = text.count - 1
        let (first, last) = (ones &* UInt64(text[0]), ones &* UInt64(text[span]))
        var offset = start
        while offset + span + 8 <= subject.count {
            let firstByteDiffs = subject.loadUnaligned(fromByteOffset: offset, as: UInt64.self) ^ first
            let lastByteDiffs = subject.loadUnaligned(fromByteOffset: offset + span, as: UInt64.self) ^ last
            let word = (firstByteDiffs | lastByteDiffs).littleEndian
            // The lowest bit that remains is in the first byte that is zero.
            let zeros = (word &- ones) & ~word & (ones << 7)
            if zeros != 0 { return offset + zeros.trailingZeroBitCount / 8 }
            offset += 8
        }
        return offset
    }
}
