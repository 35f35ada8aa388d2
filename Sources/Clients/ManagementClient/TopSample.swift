package import ManagementFormat

/// The state of a cluster at one moment, for `warren top`.
package struct TopSample: Sendable {
    let report: ClusterReport
    /// Seconds on a monotonic clock.
    let time: Double

    package init(overview: JSON, nodes: [JSON], queues: [JSON], page: QueuePage? = nil, time: Double) {
        report = ClusterReport(overview: overview, nodes: nodes, queues: queues, page: page)
        self.time = time
    }

    /// - Parameter paging: nil for all queues, without their metrics history.
    package init(
        _ client: ManagementClient, _ paging: QueuePage.Paging?, clock: ContinuousClock.Instant
    ) async throws(ManagementFailure) {
        report = try await ClusterReport(client, showing: paging.map { .page($0) } ?? .allQueues)
        time = clock.duration(to: .now) / .seconds(1)
    }
}

/// The growth of counters per second, from one sample to the next.
struct TopRates {
    /// One direction of a queue's messages or of a peer link's bytes.
    enum Counter: Hashable {
        case messages(String, queue: String, vhost: String)
        case received(from: String)
        case sent(to: String)
    }

    private var counters: [Counter: Double] = [:]
    private var previousCounters: [Counter: Double] = [:]
    private var seconds = 0.0
    private var time = 0.0
    /// The node that was asked. The counters of different nodes cannot be compared.
    private var node: String?

    mutating func record(_ sample: TopSample) {
        previousCounters = sample.report.overview.node == node ? counters : [:]
        seconds = sample.time - time
        time = sample.time
        node = sample.report.overview.node
        counters = [:]
        for queue in sample.report.page.queues {
            for name in ["publish", "deliver_get"] {
                counters[.messages(name, queue: queue.name, vhost: queue.vhost)] = queue.message_stats?[name]?.double
            }
        }
        for link in sample.report.nodes.flatMap({ $0.cluster_links ?? [] }) {
            if let bytes = link.recv_bytes { counters[.received(from: link.name)] = Double(bytes) }
            if let bytes = link.send_bytes { counters[.sent(to: link.name)] = Double(bytes) }
        }
    }

    /// Nil until two samples have the counter, and after a counter reset.
    func rate(of counter: Counter) -> Double? {
        guard let now = counters[counter], let before = previousCounters[counter], now >= before, seconds > 0 else {
            return nil
        }
        return (now - before) / seconds
    }

    /// The message rate. It uses the node's own rate for a queue that is new on the page.
    func messages(_ queue: QueueSummary, _ name: String) -> Double? {
        rate(of: .messages(name, queue: queue.name, vhost: queue.vhost))
            ?? queue.message_stats?[name + "_details"]?["rate"]?.double
    }
}
