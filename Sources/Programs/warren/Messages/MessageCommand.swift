import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct MessageOutputOptions: ParsableArguments {
    @OptionGroup var format: FormatOption

    @Flag(help: "The same as --format json.")
    var json = false

    var isJSON: Bool { json || format.isJSON }
}

struct DryRunOption: ParsableArguments {
    @Flag(name: .customLong("dry-run"), help: "Count the messages and check the permissions, but change nothing.")
    var isOn = false
}

/// Writes the progress of a long operation to standard error, at most every two seconds.
struct ProgressReporter {
    private var lastReportAt = ContinuousClock.now

    mutating func report(_ line: String) {
        guard lastReportAt.duration(to: .now) >= .seconds(2) else { return }
        lastReportAt = .now
        StandardError.write(line)
    }
}

protocol MessageCommand: NodeCommand, Sendable {
    var queue: QueueCommand.Name { get }

    /// - Returns: whether the command succeeded.
    func run(on messages: QueueMessages) async throws -> Bool
}

extension MessageCommand {
    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        // This request is not repeated, so a wrong name or address fails at once.
        try await requireQueue(client)
        let messages = QueueMessages(client, queue: queue.path) { printError("\($0); trying again".printable) }
        do {
            return try await run(on: messages)
        } catch let failure as ManagementFailure {
            guard case .refused(let status, let reason) = failure else { throw failure }
            guard failure.lacksSingleMessages else { throw .refused(status: status, reason: reason.printable) }
            try await requireQueue(client)
            printError("this broker cannot work on single messages: all nodes must run this release of Warren")
        } catch {
            printError(error is CancellationError ? "interrupted" : "\(error)".printable)
        }
        return false
    }

    private func requireQueue(_ client: ManagementClient) async throws(ManagementFailure) {
        _ = try await namingNotFound(queue.description) { () throws(ManagementFailure) in
            try await client.get(queue.path)
        }
    }

    /// Says where else to look, after a selection has matched no message.
    func explainEmptySelection(_ selection: SelectionOptions, _ messages: QueueMessages) async {
        fflush(nil)
        if selection.filter != nil { printError("nothing matches --where. \(SelectionOptions.fieldHelp)") }
        guard let otherCounts = await contents(of: messages, except: selection.effectiveState) else { return }
        printError("the queue has messages in other states: \(otherCounts); --state selects them")
    }

    /// The numbers of messages in the other states; nil if there are none.
    func contents(of messages: QueueMessages, except state: SelectionOptions.State) async -> String? {
        guard case .object(var counts)? = try? await messages.get([], [:]) else { return nil }
        counts[state == .parked ? "messages_dlx" : "messages_\(state.rawValue)"] = nil
        return QueueListing.contents(of: QueueSummary(json: .object(counts)))
    }
}
