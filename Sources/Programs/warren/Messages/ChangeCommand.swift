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

/// A command that applies an action to a selection of messages.
protocol ChangeCommand: MessageCommand {
    var options: ChangeOptions { get }
    var action: MessageChange.Action { get }
}

extension ChangeCommand {
    var queue: QueueCommand.Name { options.queue }
    var selection: SelectionOptions { options.selection }
    var connection: NodeOptions { options.connection }
    var purpose: CommandPurpose { options.dryRun.isOn ? .reading : .change }

    static var changeHelp: String {
        """
        Messages that arrive after the start are left alone. The command exits with 1 if it skips a message, such as \
        one that a consumer holds. If it is interrupted, it prints the options that resume it.
        """
    }

    func run(on messages: QueueMessages) async throws -> Bool { try await change(messages) }

    func change(_ messages: QueueMessages) async throws -> Bool {
        // A dry run fixes the last ID, so that neither a repeated request nor a resumed command selects more.
        var plan = MessageChange(action, of: selection.query(), isDryRun: true)
        var progress = ProgressLines()
        repeat {
            try await plan.step(messages)
            progress.report("\(plan.changed) selected, \(plan.query.scanned) scanned")
        } while !plan.query.isFinished && (options.dryRun.isOn || selection.count != nil)
        guard !options.dryRun.isOn else { return await finish(plan, messages) }
        guard let end = plan.query.end else { throw ManagementFailure.malformed("the selection has no 'end'") }
        return try await interruptibly { try await apply(to: messages, until: end) }
    }

    private func apply(to messages: QueueMessages, until end: String) async throws -> Bool {
        var query = selection.query()
        query.end = end
        var change = MessageChange(action, of: query, isDryRun: false)
        var progress = ProgressLines()
        do {
            while !change.query.isFinished {
                try Task.checkCancellation()
                progress.report(
                    "\(change.changed) done, \(change.query.scanned) scanned (at \(change.query.continuation))")
                try await change.step(messages)
            }
        } catch {
            report(change)
            complain("to resume, repeat the command with: \(change.query.continuation)")
            throw error
        }
        return await finish(change, messages)
    }

    /// - Returns: whether no message was skipped.
    private func finish(_ change: MessageChange, _ messages: QueueMessages) async -> Bool {
        report(change)
        if change.changed == 0 && change.skipped == 0 { await explainEmpty(selection, messages) }
        return change.skipped == 0
    }

    private func report(_ change: MessageChange) {
        print(options.output.isJSON ? change.json.description : sentence(change).printable)
        if change.skipped > 0 {
            let ids = change.skippedIDs.prefix(10).map(\.text) + (change.skipped > 10 ? ["…"] : [])
            let verb = options.dryRun.isOn ? "would skip" : "skipped"
            complain("\(verb) \(plural(change.skipped, "message")): \(ids.joined(separator: ", "))".printable)
        }
        for note in change.notes { complain(note.text.replacing("'trust_headers'", with: "--trust-headers").printable) }
    }

    private func sentence(_ change: MessageChange) -> String {
        let (verb, past, place) =
            switch action {
            case .remove: ("remove", "Removed", "from '\(queue.name)'")
            case .requeue: ("requeue", "Requeued", "in '\(queue.name)'")
            case .move(let destination, _): ("move", "Moved", "to '\(destination)'")
            case .redrive: ("return", "Returned", selection.origin.map { "to '\($0)'" } ?? "from '\(queue.name)'")
            }
        let start = options.dryRun.isOn ? "Would \(verb)" : change.query.isFinished ? past : "\(past) at least"
        return "\(start) \(plural(change.changed, "\(selection.effectiveState) message")) \(place)."
    }
}
