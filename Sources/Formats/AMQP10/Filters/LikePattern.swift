/// The pattern of SQL's `LIKE`: `%` stands for any characters, and `_` for exactly one.
struct LikePattern: Sendable {
    private enum Element: Equatable {
        case byte(UInt8)
        case oneCharacter
        case anyCharacters
    }

    /// The step budget that all patterns of an expression share, however short their subjects are.
    private static let baseSteps = 1_000_000
    /// The maximum shared step budget for long subjects, which takes some tens of milliseconds.
    static let stepLimit = 16_000_000

    private var elements: [Element] = []
    private let patternCount: Int

    /// - Parameters:
    ///   - offset: where the pattern stands in the expression.
    ///   - patternCount: how many patterns the expression has.
    init(_ text: String, escape: Unicode.Scalar?, at offset: Int, of patternCount: Int) throws(InvalidFilter) {
        self.patternCount = max(1, patternCount)
        var isEscaped = false
        for scalar in text.unicodeScalars {
            if !isEscaped && scalar == escape {
                isEscaped = true
                continue
            }
            guard !scalar.isControl else { throw InvalidFilter("the pattern has a control character", at: offset) }
            switch scalar {
            case "%" where !isEscaped: elements.append(.anyCharacters)
            case "_" where !isEscaped: elements.append(.oneCharacter)
            default: elements += String(scalar).utf8.map { Element.byte($0) }
            }
            isEscaped = false
        }
        guard !isEscaped else { throw InvalidFilter("the pattern ends with its escape character", at: offset) }
    }

    /// Whether the pattern matches the whole of `subject`, or nil if that takes too many steps to find out.
    ///
    /// After a mismatch only the latest `%` takes another character, because it can absorb whatever an earlier one
    /// could. That needs at most length times pattern steps, which could still block an event loop for minutes, so the
    /// steps are limited to a linear number, and to the pattern's part of `stepLimit`.
    func matches(_ subject: UnsafeRawBufferPointer) -> Bool? {
        var steps = min(LikePattern.baseSteps / patternCount + 4 * subject.count, LikePattern.stepLimit / patternCount)
        return matches(subject, steps: &steps)
    }

    /// Like `matches(_:)`, but uses the caller's step budget.
    func matches(_ subject: UnsafeRawBufferPointer, steps: inout Int) -> Bool? {
        var (element, offset) = (0, 0)
        var backtrackPoint: (element: Int, offset: Int)?
        var stepsLeft = steps
        defer { steps = stepsLeft }
        while stepsLeft > 0 {
            stepsLeft -= 1
            guard offset < subject.count else { return elements[element...].allSatisfy { $0 == .anyCharacters } }
            let next: Element? = element < elements.count ? elements[element] : nil
            switch next {
            case .anyCharacters:
                element += 1
                if element == elements.count { return true }
                backtrackPoint = (element, offset)
            case .oneCharacter: (element, offset) = (element + 1, LikePattern.end(ofCharacterAt: offset, in: subject))
            case .byte(let byte) where byte == subject[offset]: (element, offset) = (element + 1, offset + 1)
            default:
                guard let last = backtrackPoint else { return false }
                (element, offset) = (last.element, LikePattern.end(ofCharacterAt: last.offset, in: subject))
                if case .byte(let byte) = elements[element] {
                    offset += LikePattern.skip(to: byte, in: subject, offset)
                }
                backtrackPoint = (element, offset)
            }
        }
        return nil
    }

    /// Returns how many of the next eight bytes precede the first `byte`, so that a search takes few steps.
    private static func skip(to byte: UInt8, in subject: UnsafeRawBufferPointer, _ offset: Int) -> Int {
        guard offset + 8 <= subject.count else { return 0 }
        let ones: UInt64 = 0x0101_0101_0101_0101
        let word = subject.loadUnaligned(fromByteOffset: offset, as: UInt64.self).littleEndian ^ (ones &* UInt64(byte))
        // The lowest bit that remains is in the first byte that is zero.
        return ((word &- ones) & ~word & (ones << 7)).trailingZeroBitCount / 8
    }

    /// A UTF-8 character has up to three continuation bytes.
    private static func end(ofCharacterAt start: Int, in subject: UnsafeRawBufferPointer) -> Int {
        var end = start + 1
        while end < min(subject.count, start + 4), subject[end] & 0xC0 == 0x80 { end += 1 }
        return end
    }
}
