import ArgumentParser
import Foundation
import ManagementClient

struct DefinitionsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "definitions",
        abstract: "Writes and takes in users, virtual hosts and what is in them, as RabbitMQ's definitions.",
        subcommands: [Export.self, Import.self])

    struct Export: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "export",
            abstract: "Writes the definitions. They hold hashes of passwords, so a new file is its owner's alone.")

        @Argument(help: "The file to write; - for standard output.")
        var file = "-"

        @OptionGroup var connection: NodeOptions

        @Option(help: "Only what is in this virtual host.")
        var vhost: String?

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let definitions = try await client.definitions(of: vhost)
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            guard var text = try? encoder.encode(definitions) else { throw .malformed("no JSON") }
            text.append(UInt8(ascii: "\n"))
            let descriptor = file == "-" ? STDOUT_FILENO : open(file, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
            guard descriptor >= 0,
                (try? FileHandle(fileDescriptor: descriptor).write(contentsOf: text)) != nil
            else {
                complain("\(file): cannot be written")
                return false
            }
            return true
        }
    }

    struct Import: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Takes definitions in, RabbitMQ's too. Exit 1 when something of them cannot be taken.",
            discussion: """
                What the definitions do not name stays, and so do queues and exchanges that exist. What is left out, \
                and what has no effect here, is named on standard error.
                """)

        @Argument(help: "The file to read; - for standard input.")
        var file: String

        @OptionGroup var connection: NodeOptions

        @Option(help: "Puts everything into this virtual host, which must exist.")
        var vhost: String?

        @Flag(help: "Leave out what cannot be taken, and take the rest.")
        var skipUnsupported = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let content =
                file == "-"
                ? FileHandle.standardInput.readDataToEndOfFile() : FileManager.default.contents(atPath: file)
            guard let content else {
                complain("\(file): cannot be read")
                return false
            }
            let report = try await client.take([UInt8](content), into: vhost, skipsUnsupported: skipUnsupported)
            for line in report.kept { complain(line) }
            for line in report.skipped { complain("left out: \(line)") }
            return true
        }
    }
}
