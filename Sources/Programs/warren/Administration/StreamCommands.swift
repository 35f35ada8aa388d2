import ArgumentParser
import Foundation
import ManagementClient
import ManagementFormat

struct StreamCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "stream",
        abstract: "Lists, reads and truncates streams, and shows the offsets of their consumers.",
        discussion: """
            Use 'warren queue' to declare or delete a stream and to manage its replicas. The commands read, \
            offsets, truncate and give-up also work on the history of a quorum queue.
            """,
        subcommands: [List.self, Read.self, Offsets.self, Truncate.self, GiveUp.self])

    struct Name: ParsableArguments {
        @Argument(help: "The stream's name.")
        var name: String

        @Option(help: "The virtual host.")
        var vhost = "/"

        var path: [String] { ["warren", "streams", vhost, name] }
        var description: String { "stream '\(name)' in virtual host '\(vhost)'" }
    }

    /// A position in a stream, as the name and value of an API request's parameter.
    struct Position: ExpressibleByArgument {
        static let acceptedFormats =
            "first, last (the newest chunk), next, an offset, or a time such as \(LocalClock.examples)"

        let parameterName: String
        let value: String

        init?(argument: String) {
            if ["first", "last", "next"].contains(argument) {
                (parameterName, value) = ("offset", argument)
            } else if let offset = Int64(argument), offset >= 0 {
                (parameterName, value) = ("offset", "\(offset)")
            } else if let time = LocalClock().time(argument) {
                (parameterName, value) = ("timestamp", "\(time)")
            } else {
                return nil
            }
        }
    }

    struct List: ReadingCommand {
        static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists streams.")

        @OptionGroup var connection: NodeOptions

        @Option(help: "List only this virtual host. By default, all virtual hosts are listed.")
        var vhost: String?

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let queues = try await client.list(vhost.map { ["queues", $0] } ?? ["queues"])
            let streams = queues.map { ($0, QueueSummary(json: $0)) }.filter { $1.type == "stream" }
            let json = JSON.array(streams.map(\.0))
            print(format.isJSON ? json.description : StreamListing.table(streams.map(\.1), LocalClock()))
            return true
        }
    }

    struct Read: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "read", abstract: "Prints a stream's messages. Exits with 1 if the stream does not exist.",
            discussion: """
                Each line has a message's offset, time, routing key and body. JSON output also has the properties. It \
                is an array, or one object per line with --follow.
                """)

        private static let defaultCount = 20
        private static let pollInterval = Duration.milliseconds(250)

        @OptionGroup var stream: Name
        @OptionGroup var connection: NodeOptions

        @Option(
            help: ArgumentHelp(
                "Where to start: \(Position.acceptedFormats). The default is first.", valueName: "position"))
        var from: Position?

        @Option(help: "The maximum number of messages. The default is \(Read.defaultCount), or no limit with --follow.")
        var count: Int?

        @Flag(help: "Wait for new messages at the end of the stream.")
        var follow = false

        @Option(help: ArgumentHelp("Show at most this many bytes of each body.", valueName: "bytes"))
        var truncate: Int?

        @OptionGroup var format: FormatOption

        @Flag(help: "The same as --format json.")
        var json = false

        func validate() throws {
            guard count ?? 1 > 0 else { throw ValidationError("--count must be at least 1.") }
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let clock = LocalClock()
            let isJSON = json || format.isJSON
            let limit = count ?? (follow ? Int.max : Read.defaultCount)
            let isArray = isJSON && !follow
            var position = from.map { "\($0.parameterName)=\($0.value)" } ?? "offset=first"
            var printedCount = 0
            var end = UInt64.max
            while printedCount < limit {
                let query = "\(position)&count=\(limit - printedCount)" + (truncate.map { "&truncate=\($0)" } ?? "")
                let page = try await namingNotFound(stream.description) { () throws(ManagementFailure) in
                    try await client.get(stream.path + ["messages"], query: query).decoded(as: StreamPage<JSON>.self)
                }
                for message in page.messages {
                    let text = isJSON ? message.description : StreamListing.line(try message.decoded(), clock)
                    print(isArray ? (printedCount == 0 ? "[" : ",") + text : text)
                    printedCount += 1
                }
                fflush(nil)
                position = "offset=\(page.next_offset)"
                // Without a fixed end, a fast publisher would keep the command from finishing.
                end = min(end, page.end_offset)
                guard follow || (page.next_offset < end && !page.messages.isEmpty) else { break }
                if page.messages.isEmpty { try? await Task.sleep(for: Read.pollInterval) }
            }
            if isArray { print(printedCount == 0 ? "[]" : "]") }
            return true
        }
    }

    struct Offsets: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "offsets",
            abstract: "Shows the stored offsets and the connected consumers of a stream, each with its lag.",
            discussion: """
                An offset is that of the last message that a consumer has processed or received, and its lag is the \
                number of later messages. A changed offset takes effect when the consumer next asks for it.
                """)

        @OptionGroup var stream: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: ArgumentHelp("The stored offset to change with --set or --delete.", valueName: "name"))
        var consumer: String?

        @Option(name: .customLong("set"), help: ArgumentHelp("Store this offset.", valueName: "offset"))
        var newOffset: Int64?

        @Flag(name: .customLong("delete"), help: "Delete the stored offset.")
        var deletes = false

        @OptionGroup var format: FormatOption

        var effect: CommandEffect { consumer == nil ? .reading : .change }

        func validate() throws {
            guard (newOffset == nil ? 0 : 1) + (deletes ? 1 : 0) == (consumer == nil ? 0 : 1) else {
                throw ValidationError("--consumer goes with exactly one of --set and --delete.")
            }
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let path = stream.path + ["offsets"]
            let (storedOffsets, queue) = try await namingNotFound(stream.description) { () throws(ManagementFailure) in
                if let consumer, let newOffset {
                    try await client.put(path + [consumer], ["offset": .integer(newOffset)])
                } else if let consumer {
                    try await client.delete(path + [consumer])
                }
                return (try await client.get(path), try await client.get(["queues", stream.vhost, stream.name]))
            }
            guard case .object(var members) = storedOffsets else { throw .malformed("the answer has no offsets") }
            members["consumers"] = .array((queue["consumer_details"]?.array ?? []).compactMap(Offsets.row))
            let answer = JSON.object(members)
            print(format.isJSON ? answer.description : StreamListing.offsets(try answer.decoded()))
            return true
        }

        /// Describes a connected consumer like a stored offset. Returns nil for an ordinary consumer of a queue.
        private static func row(_ consumer: JSON) -> JSON? {
            guard let stream = consumer["stream"], let next = stream["next_offset"]?.integer else { return nil }
            return [
                "name": stream["properties"]?["name"] ?? consumer["consumer_tag"] ?? .null,
                "connection": consumer["channel_details"]?["connection_name"] ?? .null,
                "offset": next == 0 ? .null : .integer(next - 1), "offset_lag": stream["offset_lag"] ?? .null,
            ]
        }
    }

    struct Truncate: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "truncate",
            abstract: "Permanently removes a stream's oldest messages. Exits with 1 if the stream does not exist.",
            discussion: "The remaining messages keep their offsets. '--before next' removes all messages.")

        @OptionGroup var stream: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: ArgumentHelp("The first message to keep: \(Position.acceptedFormats).", valueName: "position"))
        var before: Position

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            // A second node would resolve `next` later, and remove messages that were published in between.
            let result = try await namingNotFound(stream.description) { () throws(ManagementFailure) in
                try await client.post(
                    stream.path + ["truncate"], [before.parameterName: .string(before.value)], isOnce: true)
            }
            let truncation: StreamTruncation = try result.decoded()
            let removed = plural(truncation.removed, "message")
            let text = "Removed \(removed). The stream now starts at offset \(truncation.first_offset)."
            print(format.isJSON ? result.description : text)
            return true
        }
    }

    struct GiveUp: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "give-up", abstract: "Lets consumers continue behind messages that every replica has lost.",
            discussion: """
                'warren status' shows the offsets. The command fails if a replica has one of the messages or does not \
                answer. All other messages stay, with their offsets.
                """)

        @OptionGroup var stream: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: ArgumentHelp("The first lost message.", valueName: "offset"))
        var from: Int64

        @Option(help: ArgumentHelp("The last lost message.", valueName: "offset"))
        var to: Int64

        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let result = try await namingNotFound(stream.description) { () throws(ManagementFailure) in
                try await client.post(
                    stream.path + ["give-up"], ["from": .integer(from), "to": .integer(to)], isOnce: true)
            }
            print(format.isJSON ? result.description : "Gave up offsets \(from) to \(to). Consumers skip them.")
            return true
        }
    }
}
