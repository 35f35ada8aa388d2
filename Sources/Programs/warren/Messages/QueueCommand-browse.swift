import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Browse: MessageCommand, ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "browse", abstract: "Lists or searches a queue's messages without affecting them.",
            discussion: "Without --count or --all, the command shows the oldest \(defaultCount) messages that match.")

        private static let defaultCount: Int64 = 20

        @Flag(help: "Show each message's properties, headers and body instead of one row.")
        var details = false

        @Option(help: ArgumentHelp("Show at most this many bytes of each body.", valueName: "bytes"))
        var truncate: UInt32?

        @OptionGroup var queue: Name
        @OptionGroup(title: "Selection") var selection: SelectionOptions
        @OptionGroup var output: MessageOutputOptions
        @OptionGroup var connection: NodeOptions

        func run(on messages: QueueMessages) async throws -> Bool {
            var query = selection.query(defaultCount: Self.defaultCount)
            let previewLimit = details || output.isJSON ? nil : MessageText.previewBytes
            query.members["truncate"] = (truncate.map { Int64($0) } ?? previewLimit).map(JSON.integer)
            var progress = ProgressReporter()
            var foundCount = 0
            while !query.isFinished {
                progress.report("\(foundCount) found, \(query.scanned) scanned")
                let page = try await messages.page(&query)
                if !page.isEmpty { show(page, isFirst: foundCount == 0) }
                foundCount += page.count
            }
            if output.isJSON {
                print(foundCount == 0 ? "[]" : "]")
            } else if foundCount == 0 {
                print("No \(selection.effectiveState) messages found.")
            } else if !query.isAtEnd, let after = query.after {
                print("\nTo continue, add --after \(after.printable)")
            }
            if foundCount == 0 { await explainEmptySelection(selection, messages) }
            return true
        }

        private func show(_ page: [JSON], isFirst: Bool) {
            guard !output.isJSON else {
                return print((isFirst ? "[" : ",") + page.map(\.description).joined(separator: ",\n"))
            }
            let listing = MessageText(clock: LocalClock())
            if !isFirst { print() }
            print(details ? page.map(listing.details).joined(separator: "\n\n") : listing.table(page))
        }
    }
}
