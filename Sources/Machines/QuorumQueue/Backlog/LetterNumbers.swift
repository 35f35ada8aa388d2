import Primitives

/// Numbers a queue's dead letters as they are first forwarded, so that their targets recognize a repetition.
struct LetterNumbers: Sendable {
    /// 0 until `skip` is first called.
    var next: UInt64 = 0

    /// Leaves a wide gap at the start of a term. A forced recovery can lose the end of the log, and a target would
    /// drop a new letter that had the number of a lost one. The term keeps the numbers apart if the clock does not.
    mutating func skip(term: Term, time: WallTime) {
        next = max(next, min(time.milliseconds, 1 << 43) << 20) &+ 1 &+ (term.rawValue &* 0x9E37_79B9_7F4A_7C15) >> 28
    }

    mutating func assign(to letters: inout MessageRun) {
        letters.state.letterOffset = next &- letters.first.rawValue
        next &+= UInt64(letters.count)
    }
}
