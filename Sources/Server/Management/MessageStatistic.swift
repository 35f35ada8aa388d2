import Gateway
import History
import ManagementFormat
import Primitives
import QuorumQueue

/// A field of `message_stats`: its name in RabbitMQ, its measure in the metrics history, and its counter.
struct MessageStatistic<Traffic>: Sendable {
    let name: String
    let measure: Measure
    let count: @Sendable (Traffic) -> UInt64

    fileprivate init(_ name: String, _ measure: Measure, _ count: @escaping @Sendable (Traffic) -> UInt64) {
        self.name = name
        self.measure = measure
        self.count = count
    }
}

extension MessageStatistic<QueueTraffic> {
    static let ofQueues: [Self] = [
        Self("publish", .published) { $0.published }, Self("deliver_get", .delivered) { $0.delivered },
        Self("deliver", .toConsumers) { $0.toConsumers },
        Self("deliver_no_ack", .toAutoAckConsumers) { $0.toAutoAckConsumers }, Self("get", .gets) { $0.gets },
        Self("get_no_ack", .autoAckGets) { $0.autoAckGets }, Self("get_empty", .emptyGets) { $0.emptyGets },
        Self("redeliver", .redelivered) { $0.redelivered },
        Self("ack", .manuallyAcknowledged) { $0.manuallyAcknowledged },
    ]
}

extension MessageStatistic<MessageTraffic> {
    /// The statistics of a channel, a virtual host or the cluster.
    static let ofClients: [Self] = [
        Self("publish", .published) { $0.received }, Self("confirm", .confirmed) { $0.confirmed },
        Self("return_unroutable", .returned) { $0.returned },
        Self("drop_unroutable", .dropped) { $0.dropped + $0.unroutableDeadLetters },
        deliveries("deliver_get", .delivered) { $0.delivered }, deliveries("deliver", .toConsumers) { $0.toConsumers },
        deliveries("deliver_no_ack", .toAutoAckConsumers) { $0.toAutoAckConsumers },
        deliveries("get", .gets) { $0.gets },
        deliveries("get_no_ack", .autoAckGets) { $0.autoAckGets }, deliveries("get_empty", .emptyGets) { $0.emptyGets },
        deliveries("redeliver", .redelivered) { $0.redelivered }, deliveries("ack", .acknowledged) { $0.acknowledged },
    ]

    private static func deliveries(
        _ name: String, _ measure: Measure, _ count: @escaping @Sendable (DeliveryTraffic) -> UInt64
    ) -> Self {
        Self(name, measure) { count($0.deliveries) }
    }
}

struct CountWithRate: Codable, Sendable {
    var name: String
    var count: UInt64
    var rate: Double
}

/// An event loop's traffic counters, now and a few seconds ago.
struct TrafficInterval: Sendable {
    var before: TrafficSample
    var now: TrafficSample

    init(_ loop: GatewayLoop) {
        before = loop.earlierSample
        now = loop.sample
    }
}

extension [TrafficInterval] {
    /// Sums one counter and its rate over all event loops.
    func rated(_ name: String, _ value: (TrafficSample) -> UInt64) -> CountWithRate {
        reduce(into: CountWithRate(name: name, count: 0, rate: 0)) { sum, part in
            let before = value(part.before)
            let now = value(part.now)
            let seconds = Double((part.now.at - part.before.at).nanoseconds) / 1e9
            sum.count += now
            sum.rate += Double(now - Swift.min(now, before)) / Swift.max(1, seconds)
        }
    }
}

extension JSON {
    /// Counters and their rates in RabbitMQ's format, such as `publish` and `publish_details`.
    init(statistics: [(name: String, count: UInt64, rate: Double)]) {
        var members: [String: JSON] = [:]
        for (name, count, rate) in statistics {
            members[name] = .integer(Int64(clamping: count))
            members[name + "_details"] = JSON(rate: rate)
        }
        self = .object(members)
    }

    /// Like `init(statistics:)`, but sums the counters that have the same name.
    init(summing counts: some Sequence<CountWithRate>) {
        var sums: [String: (count: UInt64, rate: Double)] = [:]
        for count in counts {
            sums[count.name, default: (0, 0)].count += count.count
            sums[count.name, default: (0, 0)].rate += count.rate
        }
        self.init(statistics: sums.map { ($0.key, $0.value.count, $0.value.rate) })
    }

    /// A rate per second in RabbitMQ's `…_details` format.
    init(rate: Double) { self = rate == 0 ? JSON.zeroRate : ["rate": .number((rate * 10).rounded() / 10)] }

    /// Most rates are 0, and share this object.
    private static let zeroRate: JSON = ["rate": .number(0)]

    /// The rate in a `…_details` object; 0 if it is missing.
    var rate: Double { self["rate"]?.double ?? 0 }
}
