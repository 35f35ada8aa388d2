import ArgumentParser
import ManagementClient
import ManagementFormat

extension QueueCommand {
    struct Failovers: ReadingCommand {
        static let configuration = CommandConfiguration(
            commandName: "failovers",
            abstract: "Shows the timeline of each recent change of a queue's leader.",
            discussion: """
                Prints the last 20 failovers, the newest last, with one column per node. The nodes keep these events \
                in memory, so a failover is no longer shown once its new leader has stopped. The user needs the tag \
                monitoring. The exit status is 1 if the queue does not exist.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions
        @OptionGroup var format: FormatOption

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let failovers = try await namingNotFound(queue.description) { () throws(ManagementFailure) in
                try await QueueFailovers(client, vhost: queue.vhost, queue: queue.name)
            }
            print(format.isJSON ? failovers.json.description : failovers.text())
            return true
        }
    }
}
