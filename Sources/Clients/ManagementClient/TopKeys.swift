/// Parses the keyboard input of `warren top` byte by byte, including the escape sequences of special keys.
package struct TopKeys: Sendable {
    package enum Command: Hashable, Sendable {
        case quit, sort, nextPage, previousPage, firstPage, lastPage
    }

    /// The characters since the last escape; nil outside an escape sequence.
    private var sequence: String?

    package init() {}

    private static let commands: [String: Command] = [
        "q": .quit, "s": .sort, "n": .nextPage, " ": .nextPage, "p": .previousPage, "g": .firstPage, "G": .lastPage,
        // Right, left, page down, page up, home and end; the last two as xterm and as tmux send them.
        "[C": .nextPage, "[D": .previousPage, "[6~": .nextPage, "[5~": .previousPage, "[H": .firstPage,
        "[F": .lastPage, "[1~": .firstPage, "[4~": .lastPage,
    ]

    /// - Returns: nil for an unbound key, or while an escape sequence is incomplete.
    package mutating func handle(_ byte: UInt8) -> Command? {
        let character = String(Unicode.Scalar(byte))
        let pendingSequence = sequence
        sequence = nil
        // The terminal delivers Ctrl-C as a byte, and not as a signal.
        if byte == 3 { return .quit }
        if byte == 0x1b {
            sequence = ""
        } else if pendingSequence == "", character == "[" || character == "O" {
            sequence = "["
        } else if let pendingSequence, !pendingSequence.isEmpty {
            // Parameters come first, and then one letter (ECMA-48, 5.4).
            guard (0x20..<0x40).contains(byte), pendingSequence.count < 16 else {
                return TopKeys.commands[pendingSequence + character]
            }
            sequence = pendingSequence + character
        } else {
            return TopKeys.commands[character]
        }
        return nil
    }
}
