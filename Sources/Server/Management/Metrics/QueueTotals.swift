import QueueHost

/// The sums over a node's replicas, so that a scrape need not keep the statistics of each queue.
struct QueueTotals {
    struct Sums {
        private let metrics: [QueueMetric]
        private let leaderless: LeaderlessQueues
        private var values: [Double]

        fileprivate init(_ metrics: [QueueMetric], leaderless: LeaderlessQueues = LeaderlessQueues()) {
            self.metrics = metrics
            self.leaderless = leaderless
            values = metrics.map { leaderless.samples(of: $0).reduce(0) { $0 + $1.value } }
        }

        fileprivate mutating func add(_ queue: QueueMetricValues) {
            var index = 0
            // A `while` loop, because `for` is slow in an unoptimized build.
            while index < metrics.count {
                if metrics[index].covers(queue, beside: leaderless) { values[index] += metrics[index].value(queue) }
                index += 1
            }
        }

        func write(to exposition: inout Exposition, prefix: String = "rabbitmq_") {
            for (metric, sum) in zip(metrics, values) {
                exposition.family(metric.kind, prefix + metric.name, metric.help, sum)
            }
        }
    }

    private(set) var messages: Sums
    private(set) var work = Sums(QueueMetric.work + QueueMetric.parked)
    private(set) var raft = Sums(QueueMetric.raft)
    /// The queues that this node leads, and those among them that tolerate no further failure.
    private(set) var led = 0
    private(set) var critical = 0
    /// The lowest consumer capacity of any queue with consumers. RabbitMQ's sum would hide a slow queue from an alert.
    private var capacity = 1.0
    /// In seconds.
    private(set) var slowestCommit = 0.0
    /// The streams, and the queues that keep a message history.
    private(set) var streams: [QueueMetricValues] = []

    init(leaderless: LeaderlessQueues) {
        messages = Sums(QueueMetric.summable, leaderless: leaderless)
    }

    func writeCapacity(to exposition: inout Exposition) {
        for metric in QueueMetric.capacity {
            exposition.family(.gauge, "rabbitmq_" + metric.name, metric.help, capacity)
        }
    }

    mutating func add(_ queues: [QueueMetricValues]) {
        for queue in queues {
            messages.add(queue)
            work.add(queue)
            if !queue.isTransient { raft.add(queue) }
            if queue.stream != nil { streams.append(queue) }
            guard queue.isLeader else { continue }
            led += 1
            if queue.status.consumers > 0 { capacity = min(capacity, queue.details?.consumerCapacity ?? 1) }
            if queue.isCritical { critical += 1 }
            if !queue.isTransient { slowestCommit = max(slowestCommit, QueueMetric.commitLatency.value(queue)) }
        }
    }
}
