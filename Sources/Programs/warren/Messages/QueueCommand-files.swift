import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Export: MessageCommand, ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "export", abstract: "Copies messages to a JSON Lines file.",
            discussion: """
                Without a selection, all ready messages are exported. They stay in the queue. The file appears when \
                it is complete, and only its owner can read it.
                """)

        @OptionGroup var queue: Name
        @OptionGroup(title: "Selection") var selection: SelectionOptions
        @OptionGroup var dryRun: DryRunOption
        @OptionGroup var output: MessageOutputOptions
        @OptionGroup var connection: NodeOptions

        @Argument(help: "The file, or - for standard output.")
        var file: String

        @Flag(help: "Replace the file if it exists.")
        var force = false

        func run(on messages: QueueMessages) async throws -> Bool {
            guard file != "-", !dryRun.isOn else {
                let count = try await export(messages) {
                    try FileHandle.standardOutput.write(contentsOf: Data($0.utf8))
                }
                if dryRun.isOn { report(count) }
                return true
            }
            // An earlier export may be the only copy of its messages.
            guard force || access(file, F_OK) != 0 else {
                printError("\(file) already exists; --force replaces it")
                return false
            }
            return try await cancellingOnSignal {
                let partialFile = try PartialFile(for: file)
                let count = try await export(messages) { try partialFile.append($0) }
                try partialFile.finish()
                report(count)
                return true
            }
        }

        private func export(_ messages: QueueMessages, write: (String) throws -> Void) async throws -> Int64 {
            var query = selection.query()
            if dryRun.isOn { query.members["truncate"] = .integer(0) } else { query.members["raw"] = true }
            // Only without a count: with one, the export must select the same messages as the other commands.
            if query.count == nil, await messages.supportsPlaceOrder() { query.members["order"] = "place" }
            var progress = ProgressReporter()
            var count: Int64 = 0
            while !query.isFinished {
                try Task.checkCancellation()
                progress.report("\(count) read, \(query.scanned) scanned")
                let page = try await messages.page(&query)
                if !dryRun.isOn { try write(page.map { $0.description + "\n" }.joined()) }
                count += Int64(page.count)
            }
            await reportOmissions(messages, exported: count)
            return count
        }

        /// An operator may delete the queue next, in the belief that the export is complete.
        private func reportOmissions(_ messages: QueueMessages, exported: Int64) async {
            let requestedCount = min(Int64(Set(selection.ids).count), selection.count ?? .max)
            if exported < requestedCount {
                printError("no \(selection.effectiveState) message matches \(requestedCount - exported) of the IDs")
            }
            guard selection.id.isEmpty, selection.state == nil, !selection.parked,
                let otherCounts = await contents(of: messages, except: .ready)
            else { return }
            printError("messages in other states were left out: \(otherCounts); --state selects them")
        }

        private func report(_ count: Int64) {
            guard !output.isJSON else {
                return print(["messages": .integer(count), "dry_run": .bool(dryRun.isOn)] as JSON)
            }
            let messages = plural(count, "\(selection.effectiveState) message")
            print("\(dryRun.isOn ? "Would export" : "Exported") \(messages) to \(file.printable).")
        }
    }

    struct Import: MessageCommand {
        static let configuration = CommandConfiguration(
            commandName: "import", abstract: "Stores exported messages in a queue.",
            discussion: """
                The file has JSON Lines or a JSON array, in UTF-8 or UTF-16. All of it is checked before any message \
                is stored. To resume an interrupted import without duplicates, give the same file and the ID that \
                the import printed.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var dryRun: DryRunOption
        @OptionGroup var output: MessageOutputOptions
        @OptionGroup var connection: NodeOptions

        @Argument(help: "The file, or - for standard input.")
        var file: String

        @Option(help: ArgumentHelp("The ID of the interrupted import to resume.", valueName: "id"))
        var resume: UInt64?

        var effect: CommandEffect { dryRun.isOn ? .reading : .change }

        func run(on messages: QueueMessages) async throws -> Bool {
            let id = resume ?? .random(in: 1..<1 << 53)
            let source = try MessageImport(path: file, id: id)
            var progress = ProgressReporter()
            let total: Int
            do {
                let checkResult = try await source.check(messages) { progress.report("\($0) checked") }
                for note in checkResult.notes { printError(note.printable) }
                total = checkResult.count
            } catch let failure as MessageFileFailure {
                printError("\(file == "-" ? "standard input" : file), \(failure); nothing was imported".printable)
                return false
            }
            guard !dryRun.isOn else { return report(total, id: nil) }
            return try await cancellingOnSignal {
                StandardError.write("Importing \(plural(total, "message")). After an interruption, add --resume \(id)")
                var progress = ProgressReporter()
                do {
                    let count = try await source.store(messages) { progress.report("\($0) of \(total) stored") }
                    return report(count, id: id)
                } catch {
                    printError("to resume, repeat the command with the same file and: --resume \(id)")
                    throw error
                }
            }
        }

        private func report(_ count: Int, id: UInt64?) -> Bool {
            var json: [String: JSON] = ["messages": .integer(Int64(count)), "dry_run": .bool(dryRun.isOn)]
            json["id"] = id.map { .string("\($0)") }
            let verb = dryRun.isOn ? "Would import" : "Imported"
            let note = resume == nil ? "" : ", including those that were stored before"
            let text = "\(verb) \(plural(count, "message")) into '\(queue.name.printable)'\(note)."
            print(output.isJSON ? JSON.object(json).description : text)
            return true
        }
    }
}
