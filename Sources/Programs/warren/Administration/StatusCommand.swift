import ArgumentParser
import ManagementClient
import ManagementFormat

struct StatusCommand: ReadingCommand {
    static let configuration = CommandConfiguration(
        commandName: "status",
        abstract: "Shows the cluster's nodes, queues and health.",
        discussion: """
            The last two lines give the remaining fault tolerance and a summary. The exit status is 0 only if the \
            cluster is healthy: every node is up, connected to all others and has its replicas, no listener is \
            closed, every queue has a leader, and no replica of a stream lacks messages. This covers all queues, \
            although the table shows only one page. Resource alarms are reported, but do not change the exit status.
            """)

    @OptionGroup var connection: NodeOptions

    @Flag(
        help: """
            Show what one node read from disk for each queue at its last start, and how long that took. The exit \
            status is 0 only if every queue has caught up.
            """)
    var recovery = false

    @Option(
        help: ArgumentHelp(
            "Page of queues to show.",
            discussion: "By default, the table shows the first page and JSON has all queues.",
            valueName: "number"))
    var page: Int?

    @Option(help: ArgumentHelp("Number of queues per page.", valueName: "count"))
    var pageSize = 100

    @OptionGroup var format: FormatOption

    func validate() throws { try QueuePage.Paging.validate(number: page, size: pageSize) }

    var concernsOneNode: Bool { recovery }
    var warnsOfMinorityView: Bool { true }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        if recovery {
            let report = try await RecoveryListing(client)
            print(format.isJSON ? report.json.description : report.text)
            return report.isCaughtUp
        }
        let request = QueuePage.Paging(number: page ?? 1, size: pageSize)
        var report = try await ClusterReport(
            client, showing: format.isJSON && page == nil ? .allQueues : .page(request))
        try await report.addHealth(client)
        if format.isJSON, let caveat = report.caveat { StandardError.write(caveat) }
        print(format.isJSON ? report.json.description : report.text)
        return report.isHealthy
    }
}

extension QueuePage.Paging {
    static func validate(number: Int?, size: Int) throws {
        guard number ?? 1 >= 1 else { throw ValidationError("--page must be at least 1.") }
        guard (1...largestSize).contains(size) else {
            throw ValidationError("--page-size must be between 1 and \(largestSize).")
        }
    }
}
