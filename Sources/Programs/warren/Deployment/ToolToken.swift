import Foundation
import Gateway
import Management
import Settings

/// How `rabbitmqctl` logs in to the container's node. Set-up scripts delete the default user or change its password,
/// so the tool cannot depend on a user. Like the Erlang cookie, the token is a file that only its owner can read.
struct ToolToken {
    let process: pid_t
    let secret: String

    /// Returns nil outside the container image, which alone sets `RABBITMQCTL_TOKEN_DIR`.
    private static func path(for configuration: ServerConfiguration) -> String? {
        let port = (configuration.plainManagement ?? configuration.secureManagement ?? configuration.management).port
        return ProcessInfo.processInfo.environment["RABBITMQCTL_TOKEN_DIR"].map { "\($0)/.rabbitmqctl-\(port)" }
    }

    /// Writes a new token for this process. Returns nil if there is no place for it.
    static func issue(for configuration: ServerConfiguration) -> String? {
        guard let path = path(for: configuration) else { return nil }
        let secret = (0..<4).map { _ in String(UInt64.random(in: .min ... .max), radix: 16) }.joined()
        unlink(path)
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        defer { close(file) }
        let line = "\(getpid()) \(secret)"
        return write(file, line, line.utf8.count) == line.utf8.count ? secret : nil
    }

    /// Reads the token. Returns nil unless the node that wrote it is running.
    init?(of configuration: ServerConfiguration) {
        let text = Self.path(for: configuration).flatMap { try? String(contentsOfFile: $0, encoding: .utf8) }
        guard let words = text?.split(separator: " "), words.count == 2, let process = pid_t(words[0]),
            LocalNode.isServer(process)
        else { return nil }
        (self.process, secret) = (process, String(words[1]))
    }

    var login: (user: String, password: String) { (ManagementLogins.toolUser, secret) }
}
