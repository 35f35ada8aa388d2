import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct DefinitionsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "definitions",
        abstract: "Exports and imports users, virtual hosts and their contents in RabbitMQ's definitions format.",
        subcommands: [Export.self, Import.self])

    struct Export: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "export",
            abstract: "Exports the definitions. They contain password hashes, so only its owner can read a new file.")

        @Argument(help: "The file to write, or - for standard output.")
        var file = "-"

        @OptionGroup var connection: NodeOptions

        @Option(help: "Export only this virtual host.")
        var vhost: String?

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let definitions = try await client.definitions(of: vhost)
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            guard var text = try? encoder.encode(definitions) else { throw .malformed("the response is not JSON") }
            text.append(UInt8(ascii: "\n"))
            let descriptor = file == "-" ? STDOUT_FILENO : open(file, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
            guard descriptor >= 0,
                (try? FileHandle(fileDescriptor: descriptor).write(contentsOf: text)) != nil
            else {
                printError("\(file): cannot be written")
                return false
            }
            return true
        }
    }

    struct Import: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "import",
            abstract: "Imports definitions from Warren or RabbitMQ. Exits with 1 if any of them is unsupported.",
            discussion: """
                Objects that the definitions do not mention are kept, and existing queues and exchanges are not \
                changed. Items that are skipped or have no effect in Warren are listed on standard error.
                """)

        @Argument(help: "The file to read, or - for standard input.")
        var file: String

        @OptionGroup var connection: NodeOptions

        @Option(help: "Import everything into this virtual host, which must exist.")
        var vhost: String?

        @Flag(help: "Skip unsupported items and import the rest.")
        var skipUnsupported = false

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let text: String
            // UTF-16 takes twice the room that the node allows.
            do { text = try TextFile(file, limit: 128 << 20).text } catch {
                printError("\(file): \(error)")
                return false
            }
            let report = try await client.importDefinitions(
                Array(text.utf8), into: vhost, skipsUnsupported: skipUnsupported)
            for line in report.kept { printError(line) }
            for line in report.skipped { printError("skipped: \(line)") }
            return true
        }
    }
}
