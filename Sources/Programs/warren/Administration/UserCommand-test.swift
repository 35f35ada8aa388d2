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
            let report = try await client.post(["warren", "login-test"], .object(body), isOnce: true)
            print(format.isJSON ? report.description : Test.lines(of: report).joined(separator: "\n"))
            return report["accepted"] == true
        }

        private static func lines(of report: JSON) -> [String] {
            func text(_ value: JSON?) -> String {
                // Names come from tokens and directories, and must not control the terminal.
                String(
                    (value?.string ?? "").map {
                        $0.unicodeScalars.contains { $0.properties.generalCategory == .control } ? "?" : $0
                    })
            }
            func list(_ value: JSON?) -> String {
                let items = (value?.array ?? []).map { text($0) }
                return items.isEmpty ? "none" : items.joined(separator: ", ")
            }
            var lines: [String] = (report["backends"]?.array ?? []).map { backend in
                let reason = backend["reason"].map { " (\(text($0)))" } ?? ""
                return "Backend \(text(backend["name"])): \(text(backend["answer"]))\(reason)"
            }
            guard let user = report["user"] else { return lines + ["Login refused: \(text(report["reason"]))"] }
            let expiry = user["expires_at"]?.integer.map {
                ISO8601DateFormatter().string(from: Date(timeIntervalSince1970: Double($0) / 1000))
            }
            lines += [
                "Login accepted", "User: \(text(user["name"]))", "Tags: \(list(user["tags"]))",
                "Expires: \(expiry ?? "never")", "Virtual hosts: \(list(user["vhosts"]))",
            ]
            let permissions = (user["permissions"]?.array ?? []).map { "  " + text($0) }
            lines += permissions.isEmpty ? ["Permissions: none"] : ["Permissions:"] + permissions
            for decision in report["decisions"]?.array ?? [] {
                let answers = ["configure", "write", "read"].map {
                    "\($0) \(decision[$0] == true ? "allowed" : "denied")"
                }
                lines.append(
                    "Access to \(text(decision["kind"])) '\(text(decision["name"]))' in vhost "
                        + "'\(text(decision["vhost"]))': \(answers.joined(separator: ", "))")
            }
            if let failure = report["failure"] { lines.append("The backend failed to decide: \(text(failure))") }
            return lines
        }
    }
}
