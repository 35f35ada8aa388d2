import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct TraceCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "trace",
        abstract: "Shows where traced messages have been, and when. Exit 1 when there is none.",
        discussion: """
            Messages with a header x-trace, a string or a number, are followed from their publisher to the disks of \
            the queue's members and to the consumer's acknowledgement. The newest message comes first, with the time \
            of its first step; the others count from there, by their nodes' own clocks. Of a string 64 bytes count.

            Nodes keep the last few thousand steps in memory, until they end.
            """)

    @Argument(help: "What the header says; all messages unless told.")
    var name: String?

    @Option(help: "From now on one message in so many is traced, too; 0 for none.")
    var every: Int64?

    @OptionGroup var connection: NodeOptions
    @OptionGroup var format: FormatOption

    private static let members = ["trace", "time", "step", "node", "queue", "index", "member", "connection"]

    func validate() throws {
        guard every ?? 0 >= 0 else { throw ValidationError("--every takes a number from 0.") }
    }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if let every {
            try await client.put(["global-parameters", "trace_every"], ["value": .integer(every)])
            return true
        }
        let query = name.flatMap { $0.addingPercentEncoding(withAllowedCharacters: .alphanumerics) }
        let answer = try await client.get(["warren", "traces"], query: query.map { "name=" + $0 } ?? "")
        for node in answer["silent_nodes"]?.array ?? [] {
            complain("\(node.text) does not answer: what it saw is missing")
        }
        let traces = answer["traces"]?.array ?? []
        guard !format.isJSON else {
            print(JSON.array(traces))
            return !traces.isEmpty
        }
        guard !traces.isEmpty else {
            complain(name.map { "no node remembers a message \($0)" } ?? "no node remembers a traced message")
            return false
        }
        print(ObjectListing.table(traces.flatMap(TraceCommand.rows), TraceCommand.members))
        return true
    }

    /// The steps of a message with their times to read.
    private static func rows(of trace: JSON) -> [JSON] {
        let steps = trace["steps"]?.array ?? []
        let start = steps.first?["microseconds"]?.integer ?? 0
        return steps.enumerated().map { place, step in
            guard case .object(var members) = step else { return step }
            let microseconds = step["microseconds"]?.integer ?? 0
            let date = Date(timeIntervalSince1970: Double(microseconds) / 1_000_000)
            members["time"] = .string(
                place == 0
                    ? date.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
                    : String(format: "+%.3f ms", Double(microseconds - start) / 1_000))
            return .object(members)
        }
    }
}
