import ArgumentParser
import Foundation
import ManagementClient
import Primitives

struct FormatOption: ParsableArguments {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case table, json
    }

    @Option(help: "Output format.")
    var format = Format.table

    var isJSON: Bool { format == .json }
}

struct NodeOptions: ParsableArguments {
    @Option(
        name: .customLong("node"),
        help: ArgumentHelp(
            "Management addresses of one or more nodes, instead of those in WARREN_NODE.",
            discussion: """
                A command about the cluster prefers a node in the majority, and defaults to the local cluster's \
                first three nodes. A command about one node uses the first address that answers, and defaults to the \
                local cluster's first node. If WARREN_NODE is set, WARREN_USER and WARREN_PASSWORD_FILE apply only to \
                its addresses.
                """, valueName: "url[,url…]"))
    var nodes: NodeList?

    @Option(
        help: ArgumentHelp(
            "How long to wait for a response after connecting.",
            discussion: "The default is 600 for most commands, and 10 for check, diagnose and top.",
            valueName: "seconds"))
    var requestTimeout: Double?

    @Option(help: "User name, instead of WARREN_USER. The user needs a management tag. (default: guest)")
    var user: String?

    @Option(help: "The user's password, which other users of this machine can see here. (default: guest)")
    var password: String?

    @Option(
        help: ArgumentHelp(
            "A file whose first line is the password, or - for standard input. It overrides WARREN_PASSWORD_FILE.",
            valueName: "file"),
        transform: PasswordInput.firstLine(ofFile:))
    private var passwordFile: String?  // The password itself, read from the file.

    var effectivePassword: String? { password ?? passwordFile }

    @Option(
        help: """
            An access token, instead of a user and a password. Without any of the three options, the environment \
            variable WARREN_TOKEN is used if it is set.
            """)
    var token: String?

    private var hasUserOrPassword: Bool { user != nil || effectivePassword != nil }

    var effectiveToken: String? {
        guard token == nil, !hasUserOrPassword else { return token }
        return ProcessInfo.processInfo.environment["WARREN_TOKEN"]
            .map { $0.trimmingCharacters(in: .whitespacesAndNewlines) }.flatMap { $0.isEmpty ? nil : $0 }
    }

    @Option(
        help: ArgumentHelp(
            "PEM file with the CA certificates to trust for https addresses (default: the system's).",
            valueName: "file"))
    var cacert: String?

    @Flag(help: "Skip TLS certificate verification. An attacker on the network can then read the password.")
    var insecure = false

    func validate() throws {
        guard (0.001...1e9).contains(requestTimeout ?? 1) else {
            throw ValidationError("--request-timeout must be a positive number of seconds.")
        }
        guard password == nil || passwordFile == nil else {
            throw ValidationError("--password cannot be combined with --password-file.")
        }
        guard token == nil || !hasUserOrPassword else {
            throw ValidationError("--token cannot be combined with --user or --password.")
        }
        guard effectiveToken.map({ !$0.isEmpty && $0.utf8.allSatisfy { (33...126).contains($0) } }) ?? true else {
            throw ValidationError("--token and WARREN_TOKEN take printable ASCII characters without spaces.")
        }
    }

    var trust: ServerTrust { insecure ? .anybody : cacert.map { .authorities(file: $0) } ?? .system }

    fileprivate var environment: ClientEnvironment {
        ClientEnvironment(ProcessInfo.processInfo.environment, givenNodes: nodes?.addresses, givenUser: user)
    }

    /// The nodes that the option or the environment names; nil if neither does.
    fileprivate func explicitNodeAddresses(concernsOneNode: Bool) throws -> [NodeAddress]? {
        guard nodes == nil, let text = environment.nodes else { return nodes?.addresses }
        // The value is not quoted, because it may be a URL with a password.
        guard let addresses = NodeAddress.list(text) else {
            throw ValidationError("WARREN_NODE must be [http[s]://]HOST[:PORT], or several separated by commas.")
        }
        guard !concernsOneNode || addresses.count == 1 else {
            throw ValidationError("This command concerns one node, but WARREN_NODE has several. Choose with --node.")
        }
        return addresses
    }

    /// Hints about environment variables that may have caused a failed login.
    fileprivate func loginHints(after failure: ManagementFailure) -> [String] {
        switch failure {
        case .refused(401, _) where token == nil && effectiveToken != nil:
            return ["the login used the token in WARREN_TOKEN"]
        case .unauthorized:
            var hints: [String] = []
            if environment.withholdsLogin, user == nil, effectivePassword != nil {
                hints.append("the user was guest, because --node is not among WARREN_NODE")
            }
            if ProcessInfo.processInfo.environment["WARREN_PASSWORD"]?.isEmpty == false {
                hints.append("WARREN_PASSWORD is not read; use WARREN_PASSWORD_FILE or --password-file")
            }
            return hints
        default: return []
        }
    }

    /// Reads `WARREN_PASSWORD_FILE`, unless another password or a token takes precedence.
    fileprivate func passwordFromEnvironment() throws -> String? {
        guard effectivePassword == nil, effectiveToken == nil, let file = environment.passwordFile else { return nil }
        // The value is not quoted, because it may be the password itself by mistake.
        guard let password = try? PasswordInput.firstLine(ofFile: file) else {
            throw ValidationError("WARREN_PASSWORD_FILE names a file that cannot be read, is empty, or is not UTF-8.")
        }
        return password
    }
}

struct NodeList: ExpressibleByArgument {
    var addresses: [NodeAddress]

    init?(argument: String) {
        guard let addresses = NodeAddress.list(argument) else { return nil }
        self.addresses = addresses
    }
}

enum StandardError {
    /// Writes a line, and ignores errors such as a closed pipe.
    static func write(_ line: String) { try? FileHandle.standardError.write(contentsOf: Data("\(line)\n".utf8)) }
}

extension ParsableArguments {
    /// Prints one line on standard error, with the credentials of the command line's URIs redacted.
    func printError(_ reason: String) { StandardError.write("warren: \(reason.withoutLogins)") }
}

/// A command that uses the management API. Exit codes: 0 success, 1 failure, 64 usage, 69 node unreachable (sysexits).
protocol NodeCommand: AsyncParsableCommand {
    var connection: NodeOptions { get }
    var effect: CommandEffect { get }
    /// Whether the command concerns the addressed node itself, so that no other node may answer in its place.
    var concernsOneNode: Bool { get }
    /// Whether the command's output has its own warning for a node outside the majority.
    var warnsOfMinorityView: Bool { get }
    /// The default of `--request-timeout`.
    var silenceLimit: Duration { get }
    /// Whether to report on standard error that a node has not answered yet.
    var reportsWaiting: Bool { get }

    /// - Returns: whether the command succeeded.
    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool
}

/// A command that changes nothing on the broker, whatever its arguments.
protocol ReadingCommand: NodeCommand {}

extension ReadingCommand {
    var effect: CommandEffect { .reading }
}

extension NodeCommand {
    /// The default is `.change`, which refuses to choose between two running brokers, so it is safe for a new command.
    var effect: CommandEffect { .change }
    var concernsOneNode: Bool { false }
    var warnsOfMinorityView: Bool { false }
    var silenceLimit: Duration { ManagementClient.silenceLimit }
    var reportsWaiting: Bool { isatty(STDERR_FILENO) == 1 }

    private func defaultNodes(onlyFirst: Bool) async throws -> [NodeAddress] {
        do {
            let choice = try await DefaultNodes.choice(for: effect)
            if let choiceNotice = choice.choiceNotice { printError(choiceNotice) }
            return onlyFirst ? Array(choice.addresses.prefix(1)) : choice.addresses
        } catch {
            printError(error.description)
            throw ExitCode(EX_USAGE)
        }
    }

    private func makeClient() async throws -> ManagementClient {
        let explicitNodes = try connection.explicitNodeAddresses(concernsOneNode: concernsOneNode)
        let environmentPassword = try connection.passwordFromEnvironment()
        // Outside a local cluster, the further default ports may belong to another broker.
        let nodes =
            if let explicitNodes { explicitNodes } else {
                try await defaultNodes(onlyFirst: concernsOneNode || environmentPassword != nil)
            }
        let reportSilence: @Sendable ([NodeAddress]) -> Void = { nodes in
            let names = nodes.map(\.description).joined(separator: " and ")
            StandardError.write("warren: still waiting for a response from \(names)")
        }
        return ManagementClient(
            nodes: nodes, user: connection.user ?? connection.environment.user ?? "guest",
            password: connection.effectivePassword ?? environmentPassword ?? "guest", token: connection.effectiveToken,
            trust: connection.trust, silenceLimit: connection.requestTimeout.map { .seconds($0) } ?? silenceLimit,
            onSilence: reportsWaiting ? reportSilence : nil)
    }

    func run() async throws {
        let client = try await makeClient()
        if connection.environment.withholdsLogin, connection.effectivePassword == nil, connection.effectiveToken == nil
        {
            printError("the login in the environment is not used, because --node is not among WARREN_NODE")
        }
        let minorityWarning = concernsOneNode ? nil : await client.preferMajority()?.wrapped(to: 100)
        if let minorityWarning, !warnsOfMinorityView { StandardError.write(minorityWarning) }
        let hasSucceeded: Bool
        do {
            hasSucceeded = try await run(client)
        } catch {
            if let minorityWarning, warnsOfMinorityView { StandardError.write(minorityWarning) }
            printError(error.description)
            for hint in connection.loginHints(after: error) { printError(hint) }
            if case .unreachable = error { throw ExitCode(EX_UNAVAILABLE) }
            throw ExitCode.failure
        }
        if !hasSucceeded { throw ExitCode.failure }
    }
}
