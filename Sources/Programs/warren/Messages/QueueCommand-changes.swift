import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Remove: ChangeCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Deletes selected messages without dead-lettering them.",
            discussion: changeHelp)

        @OptionGroup var options: ChangeOptions

        var action: MessageChange.Action { .remove }

        func validate() throws { try selection.validateChange() }
    }

    struct Requeue: ChangeCommand {
        static let configuration = CommandConfiguration(
            commandName: "requeue", abstract: "Makes selected parked or delayed messages ready.",
            discussion: changeHelp)

        @OptionGroup var options: ChangeOptions

        var action: MessageChange.Action { .requeue }

        func validate() throws {
            guard selection.effectiveState != .ready else { throw ValidationError("Give --parked or --state delayed.") }
            try selection.validateChange()
        }
    }

    struct Move: ChangeCommand {
        static let configuration = CommandConfiguration(
            commandName: "move", abstract: "Moves selected messages to another queue.", discussion: changeHelp)

        @Option(help: ArgumentHelp("The destination, in the same virtual host.", valueName: "queue"))
        var to: String

        @OptionGroup var options: ChangeOptions

        @Flag(help: "Keep each message's exchange and routing key, instead of addressing it to the destination.")
        var keepAddress = false

        var action: MessageChange.Action { .move(destination: to, keepsAddress: keepAddress) }

        func validate() throws { try selection.validateChange() }
    }

    struct Redrive: ChangeCommand {
        static let configuration = CommandConfiguration(
            commandName: "redrive", abstract: "Summarizes dead letters, or returns selected ones to their queues.",
            discussion: """
                Without a selection, the command only counts the messages by source queue and reason. A returned \
                message has its original exchange and routing key, and reaches no other queue. \
                \(changeHelp)
                """)

        @OptionGroup var options: ChangeOptions

        @Flag(
            help: """
                Also return messages whose x-death header the broker did not write, such as moved ones. This needs \
                the tag administrator or impersonator.
                """)
        var trustHeaders = false

        var action: MessageChange.Action { .redrive(trustsHeaders: trustHeaders) }

        func validate() throws { if selection.isExplicit { try selection.validateChange() } }

        func run(on messages: QueueMessages) async throws -> Bool {
            guard !selection.isExplicit else { return try await change(messages) }
            var query = selection.query()
            var summary = OriginSummary()
            var progress = ProgressReporter()
            while !query.isFinished {
                progress.report("\(query.scanned) scanned")
                let answer = try await messages.get(["messages", "origins"], query.request)
                try summary.add(answer["origins"]?.array ?? [])
                query.advance(past: answer, found: 0)
            }
            if options.output.isJSON {
                print(JSON.array(summary.origins))
            } else if summary.origins.isEmpty {
                print("No \(selection.effectiveState) messages found.")
            } else {
                print("\(summary.table)\n\nTo return messages, add --origin QUEUE, --reason REASON or --all.")
            }
            if summary.origins.isEmpty { await explainEmptySelection(selection, messages) }
            return true
        }
    }

    struct Cancel: MessageCommand {
        static let configuration = CommandConfiguration(
            commandName: "cancel", abstract: "Removes the waiting job with a key. Exits with 1 if there is none.",
            discussion: "The queue must deduplicate messages. A job that has been delivered cannot be cancelled.")

        @Option(help: "The value of the job's deduplication header.")
        var key: String

        @OptionGroup var queue: Name
        @OptionGroup var dryRun: DryRunOption
        @OptionGroup var output: MessageOutputOptions
        @OptionGroup var connection: NodeOptions

        var effect: CommandEffect { dryRun.isOn ? .reading : .change }

        func run(on messages: QueueMessages) async throws -> Bool {
            let answer = try await messages.cancel(key: key, isDryRun: dryRun.isOn)
            let isFound = answer["messages"]?.integer == 1
            if output.isJSON {
                print(answer)
            } else if isFound {
                print("\(dryRun.isOn ? "Would cancel" : "Cancelled") the job '\(key.printable)'.")
            } else {
                let advice = "if an import or a restore took a job's key, use 'warren queue remove --where'"
                printError("no job with the key '\(key)' is waiting in \(queue.description); \(advice)".printable)
            }
            return isFound
        }
    }
}
