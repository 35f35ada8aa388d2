import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct UserCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "user", abstract: "Lists, adds, changes, tests and deletes users.",
        subcommands: [List.self, Add.self, ChangePassword.self, SetTags.self, Test.self, Delete.self])

    /// Lets a request change a user that has the tag `protected`.
    private static let forceQuery = "force=true"

    struct Name: ParsableArguments {
        @Argument(help: "The user's name.")
        var name: String

        var path: [String] { ["users", name] }
        var description: String { "user '\(name)'" }
    }

    /// Reads a line from the terminal without showing it, or from standard input.
    static func readSecret(prompt: String) throws(ManagementFailure) -> String {
        if isatty(STDIN_FILENO) != 0, let input = getpass(prompt) { return String(cString: input) }
        do { return try PasswordInput.nextLine() } catch {
            throw .refused(status: 400, reason: "standard input \(error)")
        }
    }

    struct NewPassword: ParsableArguments {
        @Argument(help: "The new password. If omitted, it is prompted for or read from standard input.")
        var newPassword: String?

        func read() throws(ManagementFailure) -> String {
            if let newPassword { newPassword } else { try readSecret(prompt: "Password: ") }
        }

        func validate() throws {
            if newPassword?.isEmpty == true { throw ValidationError("A password must not be empty.") }
        }
    }

    struct List: ListingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists users.")
        static let columns = ["name", "tags", "limits"]

        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        var path: [String] { ["users"] }
    }

    struct Add: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Adds a user. Exits with 1 if the user already exists.",
            discussion: "A new user has no permissions. Grant them with 'warren permission set'.")

        @OptionGroup var subject: Name
        @OptionGroup var password: NewPassword
        @OptionGroup var connection: NodeOptions

        @Option(
            help: """
                Comma-separated tags: administrator, monitoring, policymaker, management, impersonator. None by \
                default.
                """)
        var tags = ""

        @Flag(help: "Create the user without a password, so that it can log in only with a certificate.")
        var withoutPassword = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            if try await client.get(["users"]).array?.contains(where: { $0["name"] == .string(subject.name) }) ?? false
            {
                printError("\(subject.description) already exists")
                return false
            }
            var body: [String: JSON] = ["tags": .string(tags)]
            if !withoutPassword {
                let secret = try password.read()
                guard !secret.isEmpty else {
                    printError("a password must not be empty")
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
            commandName: "change-password",
            abstract: "Changes a user's password. Exits with 1 if the user does not exist.")

        @OptionGroup var subject: Name
        @OptionGroup var password: NewPassword
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let user = try await namingNotFound(subject.description) { () throws(ManagementFailure) in
                try await client.get(subject.path)
            }
            let secret = try password.read()
            guard !secret.isEmpty else {
                printError("a password must not be empty")
                return false
            }
            try await client.put(
                subject.path, ["tags": user["tags"] ?? [], "password": .string(secret)], query: forceQuery)
            return true
        }
    }

    struct SetTags: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "set-tags", abstract: "Replaces a user's tags. Exits with 1 if the user does not exist.")

        @OptionGroup var subject: Name
        @OptionGroup var connection: NodeOptions

        @Argument(
            help: """
                Any of administrator, monitoring, policymaker, management and impersonator. Give no tags to remove \
                them all.
                """)
        var tags: [String] = []

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let user = try await namingNotFound(subject.description) { () throws(ManagementFailure) in
                try await client.get(subject.path)
            }
            try await client.put(
                subject.path,
                ["tags": .array(tags.map { .string($0) }), "password_hash": user["password_hash"] ?? ""],
                query: forceQuery)
            return true
        }
    }

    struct Delete: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete",
            abstract: "Deletes a user and closes its connections. Exits with 1 if the user does not exist.")

        @OptionGroup var subject: Name
        @OptionGroup var connection: NodeOptions

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            try await delete(subject.description, at: subject.path, query: forceQuery, by: client)

        }
    }
}
