import ArgumentParser
import ManagementClient
import ManagementFormat

struct StatusCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows nodes, leaders and queues. Exit 0 only when all is well.",
        discussion: """
            All is well when every node is up, linked with all others and has its copies of the queues, and every \
            queue has a leader. The last line says what is wrong.
            """)

    @OptionGroup var connection: NodeOptions

    @Flag(
        help: """
            Shows what the last start of the node that is asked read for each queue, and how long it took. Exit 0 only \
            when every queue has caught up.
            """)
    var recovery = false

    @OptionGroup var format: FormatOption

    var concernsOneNode: Bool { recovery }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if recovery {
            let report = try await RecoveryListing(client)
            print(format.isJSON ? report.json.description : report.text)
            return report.isCaughtUp
        }
        let report = try await ClusterReport(client)
        print(format.isJSON ? report.json.description : report.text)
        return report.isHealthy
    }
}
