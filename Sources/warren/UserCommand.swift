import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct UserCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "Lists, adds, changes and deletes users.",
        subcommands: [List.self, Add.self, ChangePassword.self, SetTags.self, Delete.self])

    struct Name: ParsableArguments {
        @Argument(help: "The user's name.")
        var name: String

        var path: [String] { ["users", name] }
        var description: String { "user '\(name)'" }
    }

    /// Of another user than the one who asks.
    struct NewPassword: ParsableArguments {
        @Argument(help: "The new password; asked for, or read from standard input, without it.")
        var newPassword: String?

        func read() -> String {
            if let newPassword { return newPassword }
            if isatty(STDIN_FILENO) != 0, let typed = getpass("Password: ") { return String(cString: typed) }
            return readLine() ?? ""
        }

        func validate() throws {
            if newPassword?.isEmpty == true { throw ValidationError("A password must not be empty.") }
        }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists users.")
        static let members = ["name", "tags", "limits"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["users"] }
    }

    struct Add: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a user. Exit 1 when there is one of this name.",
            discussion: "The user may do nothing until it is given permissions; see 'warren permission set'.")

        @OptionGroup var subject: Name
        @OptionGroup var password: NewPassword
        @OptionGroup var connection: NodeOptions

        @Option(help: "administrator, monitoring, policymaker, management, impersonator; separated by commas.")
        var tags = ""

        @Flag(help: "The user cannot log in with a password, only by a certificate.")
        var withoutPassword = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            if try await client.get(["users"]).array?.contains(where: { $0["name"] == .string(subject.name) }) ?? false
            {
                complain("there is a \(subject.description) already")
                return false
            }
            var body: [String: JSON] = ["tags": .string(tags)]
            if !withoutPassword {
                let secret = password.read()
                guard !secret.isEmpty else {
                    complain("a password must not be empty")
                    return false
                }
                body["password"] = .string(secret)
            }
            try await client.put(subject.path, .object(body))
            return true
        }
    }

    struct ChangePassword: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "change-password", abstract: "Changes a user's password. Exit 1 when there is no such user.")

        @OptionGroup var subject: Name
        @OptionGroup var password: NewPassword
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let user = try await finding(subject.description) { () throws(ManagementFailure) in
                try await client.get(subject.path)
            }
            let secret = password.read()
            guard !secret.isEmpty else {
                complain("a password must not be empty")
                return false
            }
            try await client.put(subject.path, ["tags": user["tags"] ?? [], "password": .string(secret)])
            return true
        }
    }

    struct SetTags: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set-tags", abstract: "Gives a user other tags. Exit 1 when there is no such user.")

        @OptionGroup var subject: Name
        @OptionGroup var connection: NodeOptions

        @Argument(help: "administrator, monitoring, policymaker, management, impersonator; none takes all away.")
        var tags: [String] = []

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let user = try await finding(subject.description) { () throws(ManagementFailure) in
                try await client.get(subject.path)
            }
            try await client.put(
                subject.path,
                ["tags": .array(tags.map { .string($0) }), "password_hash": user["password_hash"] ?? ""])
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Deletes a user and closes its connections. Exit 1 when there is no such user.")

        @OptionGroup var subject: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(subject.description, at: subject.path, by: client)
        }
    }
}
