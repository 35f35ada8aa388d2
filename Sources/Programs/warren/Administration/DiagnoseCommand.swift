import ArgumentParser
import Foundation
import Gateway
import ManagementClient
import ManagementFormat
import Primitives
import Settings

struct DiagnoseCommand: ReadingCommand {
    static let configuration = CommandConfiguration(
        commandName: "diagnose",
        abstract: "Saves every node's status, events and configuration in one file, without secrets.",
        discussion: """
            The file is JSON, and only its owner can read it. It has the names of hosts and of the 500 longest \
            queues, but no messages, definitions or logs. A setting's value is null unless it is known not to be a \
            secret. Reading the settings needs the administrator tag.

            A node answers for all nodes that it reaches, also without a majority. During a partition, give --node \
            an address on each side. Whatever is missing is listed in the file and on standard error. The exit \
            status is 0 if the file covers at least one running node.
            """)

    @Argument(help: "A new file, or - for standard output. The default is warren-diagnosis-TIME.json.")
    var file: String?

    @OptionGroup var connection: NodeOptions

    @Option(help: ArgumentHelp("Also save the settings in this file, for a node that is down.", valueName: "file"))
    var config: String?

    var silenceLimit: Duration { .seconds(10) }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        let time = Date().formatted(Date.ISO8601FormatStyle())
        let report = await DiagnosticReport(client)
        if let failure = report.failure, case .unauthorized = failure { throw failure }
        var members = report.members
        members["created_at"] = .string(time)
        members["created_by"] = .string("warren \(Release.version)")
        members["local_configuration"] = localConfiguration()
        for problem in report.problems { printError(problem.printable) }
        let path = file ?? "warren-diagnosis-\(time.filter { !"-:".contains($0) }).json"
        guard save(.object(members), to: path) else { return false }
        if path != "-" { print("Saved \(path).") }
        if let failure = report.failure { throw failure }
        return true
    }

    private func localConfiguration() -> JSON? {
        guard let config, let sources = try? ConfigurationSources.parse(["--config=\(config)"]) else { return nil }
        let (settings, _, problems) = sources.checked(readsDefinitions: false)
        // The problems can quote values, so the file only counts them.
        for problem in problems { printError(problem.description) }
        let reportedSettings = ServerConfiguration.effective(settings).map(ReportedSetting.init)
        return ["settings": reportedSettings.json, "errors": .integer(Int64(problems.count))]
    }

    private func save(_ report: JSON, to path: String) -> Bool {
        // An existing file or link may be readable by others.
        let descriptor = path == "-" ? STDOUT_FILENO : open(path, O_WRONLY | O_CREAT | O_EXCL, 0o600)
        guard descriptor >= 0 else {
            let reason = String(cString: strerror(errno))
            printError("\(path): cannot be created: \(reason)")
            return false
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        do {
            try FileHandle(fileDescriptor: descriptor).write(contentsOf: encoder.encode(report) + Data("\n".utf8))
            return true
        } catch {
            if path != "-" { unlink(path) }
            printError("\(path): cannot be written")
            return false
        }
    }
}
