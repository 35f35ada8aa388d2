import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat
import Migration
import Synchronization

struct MigrateCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate",
        abstract: "Moves the definitions and messages of a running RabbitMQ cluster to Warren.",
        discussion: """
            The command imports the definitions that Warren lacks, creates one shovel per queue on Warren, and shows \
            the progress until RabbitMQ is drained. The shovels keep running when the command ends or is killed, and \
            running it again resumes. Streams are copied with their offsets, but only while the command runs. It \
            deletes no queue or definition on RabbitMQ. Start with --check, and end with --finish.
            """)

    @OptionGroup(title: "RabbitMQ") var source: MigrationSourceOptions

    @Flag(help: "Change nothing, and list what would behave differently. Exits with 1 if something blocks the move.")
    var check = false

    @Flag(help: "Import the definitions, but move no messages.")
    var definitionsOnly = false

    @Flag(help: "Keep running when RabbitMQ is drained, to pick up queues that are declared later.")
    var follow = false

    @Flag(help: "Remove the migration's shovels from Warren. Exits with 1 instead if RabbitMQ is not drained.")
    var finish = false

    @Flag(help: "With --finish, remove the shovels without asking RabbitMQ. Remaining messages stay there.")
    var force = false

    @Option(help: ArgumentHelp("Migrate only this virtual host. Can be repeated.", valueName: "name"))
    var vhost: [String] = []

    @Option(help: ArgumentHelp("Migrate only the queues that match this regular expression.", valueName: "pattern"))
    var queue: String?

    @Flag(help: "Migrate although some definitions or clients are unsupported.")
    var skipUnsupported = false

    @Flag(help: "Do not wait for a consumer on Warren before moving a queue with an expiry, a TTL or a length limit.")
    var withoutConsumers = false

    @Flag(help: "Do not copy the messages of streams. Give it to every run, including --finish.")
    var emptyStreams = false

    @Option(
        help: ArgumentHelp(
            "Copy the stored offset and the publisher sequence of this name. Can be repeated.",
            discussion: "It is needed only if RabbitMQ does not list the names, which the check says.",
            valueName: "name"))
    var streamClient: [String] = []

    @Option(help: ArgumentHelp("The most shovels that run at once. Further queues take turns.", valueName: "count"))
    var maxShovels = 100

    @Option(help: ArgumentHelp("The most messages that each shovel holds.", valueName: "count"))
    var prefetch = 1_000

    @Option(
        help: ArgumentHelp(
            "How long RabbitMQ must be empty and without publishes to count as drained.",
            discussion: "Use at least three times RabbitMQ's collect_statistics_interval.", valueName: "seconds"))
    var quietPeriod = 15.0

    @OptionGroup(title: "Warren") var connection: NodeOptions
    @OptionGroup var format: FormatOption

    var effect: CommandEffect { check ? .reading : .change }

    func validate() throws {
        guard [check, definitionsOnly, follow, finish].count(where: { $0 }) <= 1 else {
            throw ValidationError("Give only one of --check, --definitions-only, --follow and --finish.")
        }
        guard finish || !force else { throw ValidationError("--force needs --finish.") }
        guard maxShovels >= 1 else { throw ValidationError("--max-shovels must be at least 1.") }
        guard (1...65_535).contains(prefetch) else { throw ValidationError("--prefetch must be between 1 and 65535.") }
        guard (1...86_400).contains(quietPeriod) else {
            throw ValidationError("--quiet-period must be between 1 and 86400 seconds.")
        }
        guard streamClient.allSatisfy({ (1...255).contains($0.utf8.count) }) else {
            throw ValidationError("--stream-client must be 1 to 255 bytes long.")
        }
        _ = try selection()
        if !force { try source.checkAddresses() }
    }

    private func selection() throws(ValidationError) -> Selection {
        guard let selection = Selection(vhosts: vhost, queues: queue) else {
            throw ValidationError("--queue is not a valid regular expression.")
        }
        return selection
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        do {
            return try await migrate(to: client)
        } catch ManagementFailure.refused(let status, let reason) {
            throw .refused(status: status, reason: reason.withoutCredentials)
        } catch let failure as ManagementFailure {
            throw failure
        } catch {
            printError("\(error)")
            return false
        }
    }

    private func migrate(to client: ManagementClient) async throws -> Bool {
        let output = MigrationOutput(isJSON: format.isJSON)
        var options = MigrationOptions(selection: try selection())
        if force {
            try await Migrator.removeShovels(of: options.selection, at: client) { output.show($0) }
            return true
        }
        let (login, addresses) = try source.resolve()
        options.sources = addresses
        options.streamSources = try source.streamAddresses()
        options.copiesStreams = !emptyStreams
        options.streamClients = streamClient
        options.maxShovels = maxShovels
        options.prefetch = prefetch
        options.quietPeriod = .seconds(quietPeriod)
        options.waitsForConsumers = !withoutConsumers
        options.skipsUnsupported = skipUnsupported
        var migrator = try await Migrator(from: login, to: client, options: options) { output.show($0) }
        if finish {
            if try await migrator.finish() { return true }
            printError("RabbitMQ is not drained, so the shovels stay. Use --force to remove them anyway.")
            return false
        }
        let report = try await migrator.check()
        output.write(format.isJSON ? report.json.description : report.text)
        guard !check, !report.isBlocked else { return !report.isBlocked }
        try await migrator.importDefinitions()
        guard !definitionsOnly else { return true }
        try await migrator.move(follows: follow)
        return true
    }
}

/// RabbitMQ's addresses and login. The URLs stay strings here, because they may contain passwords and the argument
/// parser prints a value that it cannot convert.
struct MigrationSourceOptions: ParsableArguments {
    private static let passwordVariable = "WARREN_FROM_PASSWORD"

    @Option(
        help: ArgumentHelp(
            "RabbitMQ's management addresses, such as http://admin@rabbit-1:15672.",
            discussion: """
                The user needs the administrator tag, and defaults to guest. The password comes from the URL, from \
                --from-password-file or from \(MigrationSourceOptions.passwordVariable), in this order.
                """, valueName: "url[,url…]"))
    var from: String?

    @Option(help: ArgumentHelp("A file whose first line is the password for RabbitMQ.", valueName: "file"))
    var fromPasswordFile: String?

    @Option(
        help: ArgumentHelp(
            "The addresses at which Warren's nodes reach RabbitMQ's nodes, without a virtual host.",
            discussion: "By default, they are derived from RabbitMQ's listeners. The login defaults to that of --from.",
            valueName: "uri[,uri…]"))
    var fromAmqp: String?

    @Option(
        help: ArgumentHelp(
            "The addresses at which this command reaches RabbitMQ's nodes with the stream protocol.",
            discussion: "By default, they are derived from RabbitMQ's listeners. The login is that of --from.",
            valueName: "uri[,uri…]"))
    var fromStream: String?

    @Option(
        help: ArgumentHelp(
            "PEM file with the CA certificates to trust for --from and --from-stream.", valueName: "file"))
    var fromCacert: String?

    @Flag(help: "Skip the verification of RabbitMQ's certificates, also in the derived AMQP addresses.")
    var fromInsecure = false

    func checkAddresses() throws {
        _ = try managementURLs()
        _ = try amqpAddresses(user: "", password: "")
        _ = try streamAddresses()
    }

    func streamAddresses() throws -> [StreamAddress] {
        guard let fromStream else { return [] }
        let parts = fromStream.split(separator: ",", omittingEmptySubsequences: false)
        let addresses = parts.compactMap { LoginURL($0).flatMap(StreamAddress.init) }
        guard addresses.count == parts.count else {
            throw ValidationError("--from-stream must be [rabbitmq-stream[+tls]://]HOST[:PORT].")
        }
        return addresses
    }

    func resolve() throws -> (SourceLogin, [SourceAddress]) {
        let (urls, nodes) = try managementURLs()
        let user = urls.compactMap(\.user).first ?? "guest"
        let password = try urls.compactMap(\.password).first ?? passwordFromFileOrEnvironment() ?? "guest"
        let trust: ServerTrust = fromInsecure ? .anybody : fromCacert.map { .authorities(file: $0) } ?? .system
        return (
            SourceLogin(nodes: nodes, user: user, password: password, trust: trust),
            try amqpAddresses(user: user, password: password)
        )
    }

    private func managementURLs() throws -> ([LoginURL], [NodeAddress]) {
        guard let from else { throw ValidationError("--from is required.") }
        let urls = LoginURL.list(from) ?? []
        let nodes = urls.filter { $0.path.isEmpty && $0.query.isEmpty }.compactMap {
            NodeAddress("\($0.scheme ?? "http")://\($0.authority)")
        }
        guard !urls.isEmpty, nodes.count == urls.count else {
            throw ValidationError(
                "--from must be http[s]://[USER[:PASSWORD]@]HOST[:PORT], with the user and password percent-encoded.")
        }
        return (urls, nodes)
    }

    private func amqpAddresses(user: String, password: String) throws -> [SourceAddress] {
        guard let fromAmqp else { return [] }
        let urls = LoginURL.list(fromAmqp) ?? []
        let addresses = urls.compactMap { SourceAddress($0, user: user, password: password) }
        guard !urls.isEmpty, addresses.count == urls.count else {
            throw ValidationError("--from-amqp must be amqp[s]://[USER:PASSWORD@]HOST[:PORT][?OPTIONS].")
        }
        return addresses
    }

    private func passwordFromFileOrEnvironment() throws -> String? {
        guard let file = fromPasswordFile else {
            return ProcessInfo.processInfo.environment[MigrationSourceOptions.passwordVariable]
        }
        return try PasswordInput.firstLine(ofFile: file)
    }
}

/// Prints a migration's events. Progress reports are rate-limited, so that a log stays readable.
private final class MigrationOutput: Sendable {
    private struct PrintedProgress {
        var time: ContinuousClock.Instant
        var phase: String
        var headline: String
        var details: [String]
    }

    private let isJSON: Bool
    private let lastPrinted = Mutex<PrintedProgress?>(nil)

    init(isJSON: Bool) { self.isJSON = isJSON }

    /// Writes without a buffer, so that a pipe gets each line at once.
    func write(_ text: String) { try? FileHandle.standardOutput.write(contentsOf: Data("\(text)\n".utf8)) }

    func show(_ event: Migrator.Event) {
        switch event {
        case .notice(let text): write(isJSON ? JSON.object(["notice": .string(text)]).description : text)
        case .progress(let progress): show(progress: progress)
        }
    }

    private func show(progress: MigrationProgress) {
        let next = PrintedProgress(
            time: .now, phase: progress.phaseName, headline: progress.headline, details: progress.details)
        let previous = lastPrinted.withLock { $0 }
        if let previous, previous.phase == next.phase {
            let isSame = previous.headline == next.headline && previous.details == next.details
            guard next.time - previous.time >= .seconds(isSame ? 60 : 2) else { return }
        }
        lastPrinted.withLock { $0 = next }
        guard !isJSON else { return write(progress.json.description) }
        let details = previous?.details == next.details && !progress.isDrained ? [] : next.details
        write(([next.headline] + details).joined(separator: "\n"))
    }
}
