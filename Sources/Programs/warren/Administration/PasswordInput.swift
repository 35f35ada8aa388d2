import ArgumentParser
import Foundation
import Settings

enum PasswordInput {
    static func firstLine(ofFile file: String) throws -> String {
        let text: String
        do { text = try TextFile(file).text } catch { throw ValidationError("\(file): \(error)") }
        guard !text.isEmpty else { throw ValidationError("\(file): is empty") }
        return firstLine(of: text, from: file)
    }

    /// Reads one line of standard input, which may stay open.
    static func nextLine() throws(TextFileFailure) -> String {
        let bytes = sequence(state: ()) { _ in UInt8(exactly: getchar()) }.prefix { $0 != UInt8(ascii: "\n") }
        return firstLine(of: try TextFile(piped: Data(bytes)).text, from: "standard input")
    }

    /// Returns the first line, and warns if white space surrounds it.
    private static func firstLine(of text: String, from source: String) -> String {
        let password = String(text.prefix { !["\n", "\r", "\r\n"].contains($0) })
        if let warning = PasswordText.warning(for: password) { StandardError.write("warning: \(source): \(warning)") }
        return password
    }
}
