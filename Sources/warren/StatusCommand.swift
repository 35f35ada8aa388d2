import ArgumentParser
import ManagementClient
import ManagementFormat

struct StatusCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows nodes, leaders and queues. Exit 0 only when all is well.",
        discussion: """
            All is well when every node is up, linked with all others and has its copies of the queues, and every \
            queue has a leader. The last line says what is wrong. The table has one page of the queues, and all are \
            judged.
            """)

    @OptionGroup var connection: NodeOptions

    @Flag(
        help: """
            Shows what the last start of the node that is asked read for each queue, and how long it took. Exit 0 only \
            when every queue has caught up.
            """)
    var recovery = false

    @Option(
        help: ArgumentHelp(
            "Which page of the queues is shown.", discussion: "The first unless told; JSON has all queues unless told.",
            valueName: "number"))
    var page: Int?

    @Option(help: ArgumentHelp("Queues on a page.", valueName: "count"))
    var pageSize = 100

    @OptionGroup var format: FormatOption

    func validate() throws { try QueuePage.Wish.validate(number: page, size: pageSize) }

    var concernsOneNode: Bool { recovery }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if recovery {
            let report = try await RecoveryListing(client)
            print(format.isJSON ? report.json.description : report.text)
            return report.isCaughtUp
        }
        let wish = QueuePage.Wish(number: page ?? 1, size: pageSize)
        let report = try await ClusterReport(client, showing: format.isJSON && page == nil ? .allQueues : .page(wish))
        print(format.isJSON ? report.json.description : report.text)
        return report.isHealthy
    }
}

extension QueuePage.Wish {
    /// Refuses what `--page` and `--page-size` cannot be.
    static func validate(number: Int?, size: Int) throws {
        guard number ?? 1 >= 1 else { throw ValidationError("Pages are counted from 1.") }
        guard (1...largestSize).contains(size) else { throw ValidationError("A page has 1 to \(largestSize) queues.") }
    }
}
