package import ManagementFormat

/// What `warren top` learns of a cluster at one moment.
package struct TopSample: Sendable {
    let overview: JSON
    let nodes: [JSON]
    /// Of all queues, whichever are shown.
    let leaders: QueueLeaders
    let page: QueuePage
    /// Seconds on a clock that only goes forward.
    let time: Double

    /// - Parameters: the API's answers at `overview`, `nodes` and `queues`; the queues that are shown, all unless told;
    ///   seconds on a clock that only goes forward.
    package init(overview: JSON, nodes: [JSON], queues: [JSON], page: QueuePage? = nil, time: Double) {
        self.overview = overview
        self.nodes = nodes
        leaders = QueueLeaders(queues: queues, nodes: nodes)
        self.page = page ?? QueuePage(queues)
        self.time = time
    }

    /// - Parameter wish: nil for all queues, without their history.
    package init(
        _ client: ManagementClient, _ wish: QueuePage.Paging?, clock: ContinuousClock.Instant
    ) async throws(ManagementFailure) {
        let extent = wish.map { ClusterReport.Extent.page($0) } ?? .allQueues
        let report = try await ClusterReport(client, showing: extent)
        overview = report.overview
        nodes = report.nodes
        leaders = report.leaders
        page = report.page
        let age = clock.duration(to: .now).components
        time = Double(age.seconds) + Double(age.attoseconds) / 1e18
    }

    /// The node that was asked: only counters of the same one can be compared.
    var node: JSON? { overview["node"] }

    var view: ClusterView { ClusterView(observer: node?.string ?? "", nodes: nodes) }
}

/// How much a counter grew in a second, from one sample to the next.
struct TopRates {
    /// By the counters' names.
    private var counters: [String: Double] = [:]
    private var earlier: [String: Double] = [:]
    private var seconds = 0.0
    private var time = 0.0
    private var node: JSON?

    mutating func record(_ sample: TopSample) {
        earlier = sample.node == node ? counters : [:]
        seconds = sample.time - time
        time = sample.time
        node = sample.node
        counters = [:]
        for queue in sample.page.queues {
            for name in ["publish", "deliver_get"] { note(queue["message_stats"]?[name], TopRates.key(queue, name)) }
        }
        for link in sample.nodes.flatMap({ $0["cluster_links"]?.array ?? [] }) {
            for name in ["recv_bytes", "send_bytes"] { note(link[name], TopRates.key(link, name)) }
        }
    }

    private mutating func note(_ value: JSON?, _ key: String) {
        if let value = value?.integer { counters[key] = Double(value) }
    }

    /// Nil until two samples have the counter, and after a counter reset.
    func rate(_ object: JSON, _ name: String) -> Double? {
        let key = TopRates.key(object, name)
        guard let now = counters[key], let before = earlier[key], now >= before, seconds > 0 else { return nil }
        return (now - before) / seconds
    }

    /// The message rate. It uses the node's own rate for a queue that is new on the page, and for the overview, whose
    /// counters jump when a node has missed a sample.
    func messages(_ object: JSON, _ name: String) -> Double? {
        rate(object, name) ?? object["message_stats"]?[name + "_details"]?["rate"]?.double
    }

    private static func key(_ object: JSON, _ name: String) -> String {
        "\(name)\0\(object["vhost"]?.text ?? "")\0\(object["name"]?.text ?? "")"
    }
}
