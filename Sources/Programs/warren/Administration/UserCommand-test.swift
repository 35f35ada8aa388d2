import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

extension UserCommand {
    struct Test: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "test",
            abstract: "Tries a login and shows what each backend answers. Exits with 1 if the login is refused.",
            discussion: """
                The password or token to test is prompted for or read from standard input. --user, --password and \
                --token are the login of the administrator who runs the test.
                """)

        @Argument(help: "The user's name. Omit it to test a token.")
        var name: String?

        @Option(help: "The virtual host of --queue and --exchange.")
        var vhost = "/"

        @Option(help: "Show whether the user may configure, write to and read from this queue.")
        var queue: String?

        @Option(help: "Show whether the user may configure, write to and read from this exchange.")
        var exchange: String?

        @Flag(help: "Ask the backends of the HTTP API, which http_dispatch.auth_backends may set apart.")
        var http = false

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        /// Each node has its own configuration of the backends.
        var concernsOneNode: Bool { true }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            var body: [String: JSON] = [
                "password": .string(try readSecret(prompt: name == nil ? "Token: " : "Password: ")),
                "vhost": .string(vhost),
            ]
            for (key, value) in [("username", name), ("queue", queue), ("exchange", exchange)] {
                body[key] = value.map { .string($0) }
            }
            if http { body["protocol"] = "http" }
            let answer = try await client.post(["warren", "login-test"], .object(body), isOnce: true)
            let report: LoginReport = try answer.decoded()
            print(format.isJSON ? answer.description : Test.lines(of: report).map(Test.safe).joined(separator: "\n"))
            return report.accepted
        }

        /// Names come from tokens and directories, and must not control the terminal.
        private static func safe(_ line: String) -> String {
            String(line.map { $0.unicodeScalars.contains { $0.properties.generalCategory == .control } ? "?" : $0 })
        }

        private static func lines(of report: LoginReport) -> [String] {
            func list(_ items: [String]) -> String { items.isEmpty ? "none" : items.joined(separator: ", ") }
            var lines = report.backends.map {
                "Backend \($0.name): \($0.answer)" + ($0.reason.map { " (\($0))" } ?? "")
            }
            guard let user = report.user else { return lines + ["Login refused: \(report.reason ?? "")"] }
            let expiry = user.expires_at.integer.map {
                ISO8601DateFormatter().string(from: Date(timeIntervalSince1970: Double($0) / 1000))
            }
            lines += [
                "Login accepted", "User: \(user.name)", "Tags: \(list(user.tags))", "Expires: \(expiry ?? "never")",
                "Virtual hosts: \(list(user.vhosts))",
            ]
            let permissions = user.permissions.map { "  " + $0 }
            lines += permissions.isEmpty ? ["Permissions: none"] : ["Permissions:"] + permissions
            for decision in report.decisions ?? [] {
                let answers = [("configure", decision.configure), ("write", decision.write), ("read", decision.read)]
                    .map { "\($0) \($1 ? "allowed" : "denied")" }.joined(separator: ", ")
                lines.append("Access to \(decision.kind) '\(decision.name)' in vhost '\(decision.vhost)': \(answers)")
            }
            if let failure = report.failure { lines.append("The backend failed to decide: \(failure)") }
            return lines
        }
    }
}
