import ArgumentParser
import ManagementClient
import ManagementFormat

struct ChangeOptions: ParsableArguments {
    @OptionGroup var queue: QueueCommand.Name
    @OptionGroup(title: "Selection") var selection: SelectionOptions
    @OptionGroup var dryRun: DryRunOption
    @OptionGroup var output: MessageOutputOptions
    @OptionGroup var connection: NodeOptions
}

protocol ChangeCommand: MessageCommand {
    var options: ChangeOptions { get }
    var action: MessageChange.Action { get }
}

extension ChangeCommand {
    var queue: QueueCommand.Name { options.queue }
    var selection: SelectionOptions { options.selection }
    var connection: NodeOptions { options.connection }
    var effect: CommandEffect { options.dryRun.isOn ? .reading : .change }

    static var changeHelp: String {
        """
        Messages that arrive after the start are left alone. The command exits with 1 if it skips a message, such as \
        one that a consumer holds. If it is interrupted, it prints the options that resume it.
        """
    }

    func run(on messages: QueueMessages) async throws -> Bool { try await change(messages) }

    func change(_ messages: QueueMessages) async throws -> Bool {
        // A dry run fixes the last ID, so that neither a repeated request nor a resumed command selects more.
        var dryRunPass = MessageChange(action, of: selection.query(), isDryRun: true)
        var progress = ProgressReporter()
        repeat {
            try await dryRunPass.step(messages)
            progress.report("\(dryRunPass.changed) selected, \(dryRunPass.query.scanned) scanned")
        } while !dryRunPass.query.isFinished && (options.dryRun.isOn || selection.count != nil)
        guard !options.dryRun.isOn else { return await finish(dryRunPass, messages) }
        guard let end = dryRunPass.query.end else { throw ManagementFailure.malformed("the selection has no 'end'") }
        return try await cancellingOnSignal { try await apply(to: messages, until: end) }
    }

    private func apply(to messages: QueueMessages, until end: String) async throws -> Bool {
        var query = selection.query()
        query.end = end
        var change = MessageChange(action, of: query, isDryRun: false)
        var progress = ProgressReporter()
        do {
            while !change.query.isFinished {
                try Task.checkCancellation()
                progress.report(
                    "\(change.changed) done, \(change.query.scanned) scanned (at \(change.query.continuation))")
                try await change.step(messages)
            }
        } catch {
            report(change)
            printError("to resume, repeat the command with: \(change.query.continuation)")
            throw error
        }
        return await finish(change, messages)
    }

    /// - Returns: whether no message was skipped.
    private func finish(_ change: MessageChange, _ messages: QueueMessages) async -> Bool {
        report(change)
        if change.changed == 0 && change.skipped == 0 { await explainEmptySelection(selection, messages) }
        return change.skipped == 0
    }

    private func report(_ change: MessageChange) {
        print(options.output.isJSON ? change.json.description : resultSentence(change).printable)
        if change.skipped > 0 {
            let ids = change.skippedIDs.prefix(10).map(\.text) + (change.skipped > 10 ? ["…"] : [])
            let verb = options.dryRun.isOn ? "would skip" : "skipped"
            printError("\(verb) \(plural(change.skipped, "message")): \(ids.joined(separator: ", "))".printable)
        }
        for note in change.notes {
            printError(note.text.replacing("'trust_headers'", with: "--trust-headers").printable)
        }
    }

    private func resultSentence(_ change: MessageChange) -> String {
        let (verb, pastTense, locationPhrase) =
            switch action {
            case .remove: ("remove", "Removed", "from '\(queue.name)'")
            case .requeue: ("requeue", "Requeued", "in '\(queue.name)'")
            case .move(let destination, _): ("move", "Moved", "to '\(destination)'")
            case .redrive: ("return", "Returned", selection.origin.map { "to '\($0)'" } ?? "from '\(queue.name)'")
            }
        let start =
            options.dryRun.isOn ? "Would \(verb)" : change.query.isFinished ? pastTense : "\(pastTense) at least"
        return "\(start) \(plural(change.changed, "\(selection.effectiveState) message")) \(locationPhrase)."
    }
}
