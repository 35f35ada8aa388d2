import ArgumentParser
import Foundation
import Settings

enum PasswordInput {
    static func firstLine(ofFile file: String) throws -> String {
        let handle = file == "-" ? FileHandle.standardInput : FileHandle(forReadingAtPath: file)
        guard let content = try? handle?.read(upToCount: 4_096) else {
            throw ValidationError("\(file): cannot be read, or is empty")
        }
        return firstLine(of: Array(content), from: file)
    }

    /// Returns the first line, and warns if white space surrounds it.
    static func firstLine(of bytes: [UInt8], from source: String) -> String {
        let text = PasswordText.value(bytes) ?? String(decoding: bytes, as: UTF8.self)
        let password = String(text.prefix { !["\n", "\r", "\r\n"].contains($0) })
        if let warning = PasswordText.warning(for: password) { StandardError.write("warning: \(source): \(warning)") }
        return password
    }
}
