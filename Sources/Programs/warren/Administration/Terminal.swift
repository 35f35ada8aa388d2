import Foundation
import ManagementClient

/// The terminal in full-screen mode. `restore` returns it to its original mode.
struct Terminal {
    private let originalSettings: termios
    private static let enterFullScreen = "\u{1b}[?1049h\u{1b}[?25l\u{1b}[?7l"
    private static let leaveFullScreen = "\u{1b}[?7h\u{1b}[?25h\u{1b}[?1049l"

    /// Fails if standard input or output is not a terminal.
    init?() {
        var settings = termios()
        guard Terminal.isStandardOutput, tcgetattr(STDIN_FILENO, &settings) == 0 else { return nil }
        originalSettings = settings
        // Keys are read unbuffered and without echo. Ctrl-C and Ctrl-Z arrive as bytes instead of signals.
        settings.c_lflag &= ~tcflag_t(ICANON | ECHO | ISIG)
        guard tcsetattr(STDIN_FILENO, TCSANOW, &settings) == 0 else { return nil }
        Terminal.write(Terminal.enterFullScreen)
    }

    static var isStandardOutput: Bool { isatty(STDOUT_FILENO) != 0 }

    static var isInteractive: Bool { isStandardOutput && isatty(STDIN_FILENO) != 0 }

    static var size: (width: Int, height: Int) {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0 else {
            return (80, 24)
        }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    func restore() {
        Terminal.write(Terminal.leaveFullScreen)
        var settings = originalSettings
        tcsetattr(STDIN_FILENO, TCSANOW, &settings)
    }

    /// Overwrites the screen in a single write, to avoid flicker.
    func show(_ lines: [TopView.Line]) {
        var text = "\u{1b}[?2026h"
        for (row, line) in lines.enumerated() {
            text +=
                "\u{1b}[\(row + 1);1H" + (line.isHeading ? "\u{1b}[1m\(line.text)\u{1b}[0m" : line.text) + "\u{1b}[K"
        }
        Terminal.write(text + "\u{1b}[J\u{1b}[?2026l")
    }

    private static func write(_ text: String) { FileHandle.standardOutput.write(Data(text.utf8)) }

    /// Starts a thread that calls `onKey` for each typed byte, until the input ends.
    static func readKeys(_ onKey: @escaping @Sendable (UInt8) -> Void) {
        let thread = Thread {
            var byte: UInt8 = 0
            while read(STDIN_FILENO, &byte, 1) == 1 { onKey(byte) }
        }
        thread.start()
    }
}
