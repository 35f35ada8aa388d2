import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct TraceCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "trace",
        abstract: "Shows the path and timing of traced messages. Exits with 1 if no trace is found.",
        discussion: """
            A message with an x-trace header (a string or a number) is traced from its publisher to the disks of the \
            queue's replicas and on to the consumer's acknowledgement. Only the first 64 bytes of a string are used. \
            The newest message is shown first, with the time of its first step. Later steps are relative to that time, \
            each measured by its own node's clock.

            Each node keeps the last few thousand steps in memory, and loses them when it restarts.
            """)

    @Argument(help: "The value of the x-trace header to look for. By default, all traced messages are shown.")
    var name: String?

    @Option(help: "From now on, also trace one in this many messages. 0 turns sampling off.")
    var every: Int64?

    @OptionGroup var connection: NodeOptions
    @OptionGroup var format: FormatOption

    var effect: CommandEffect { every == nil ? .reading : .change }

    func validate() throws {
        guard every ?? 0 >= 0 else { throw ValidationError("--every must be 0 or greater.") }
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if let every {
            try await client.put(["global-parameters", "trace_every"], ["value": .integer(every)])
            return true
        }
        let query = name.flatMap { $0.addingPercentEncoding(withAllowedCharacters: .alphanumerics) }
        let answer = try await client.get(["warren", "traces"], query: query.map { "name=" + $0 } ?? "")
        let view: TracesView = try answer.decoded()
        for node in view.silent_nodes { printError("\(node) did not respond, so its steps are missing") }
        if format.isJSON {
            print(answer["traces"] ?? [])
        } else if view.traces.isEmpty {
            printError(name.map { "no node has a trace of message \($0)" } ?? "no node has a trace of any message")
        } else {
            print(TraceCommand.table(of: view.traces))
        }
        return !view.traces.isEmpty
    }

    /// One row per step. The first time of a trace is absolute, and the others are relative to it.
    private static func table(of traces: [TracesView.Trace]) -> String {
        var table = TextTable(["trace", "time", "step", "node", "queue", "index", "member", "connection"])
        for steps in traces.map(\.steps) {
            for (number, step) in steps.enumerated() {
                let date = Date(timeIntervalSince1970: Double(step.microseconds) / 1_000_000)
                let time =
                    number == 0
                    ? date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
                    : String(format: "+%.3f ms", (Double(step.microseconds) - Double(steps[0].microseconds)) / 1_000)
                table.append([
                    step.trace, time, step.step, step.node, step.queue ?? "", step.index.cell, step.member ?? "",
                    step.connection ?? "",
                ])
            }
        }
        return table.text
    }
}
