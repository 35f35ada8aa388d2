import History

/// A response field that can have historical samples.
struct SampledStatistic: Sendable {
    /// The prefix of the query parameters that request samples, as in `lengths_age` and `lengths_incr`.
    enum Family: String, CaseIterable {
        case lengths
        case messageRates = "msg_rates"
        case dataRates = "data_rates"
        case nodeStatistics = "node_stats"
    }

    /// The kind of object that a response describes.
    enum Owner: Sendable {
        case cluster, virtualHost, queue, exchange, node, connection
    }

    var family: Family
    /// The key of the enclosing JSON object; nil for a top-level field.
    var group: String?
    var name: String
    /// The measures whose sum is the field's value.
    var measures: [Measure]
}

extension SampledStatistic.Owner {
    var statistics: [SampledStatistic] {
        func makeStatistics(
            _ family: SampledStatistic.Family, in group: String? = nil, _ names: KeyValuePairs<String, [Measure]>
        ) -> [SampledStatistic] {
            names.map { SampledStatistic(family: family, group: group, name: $0.key, measures: $0.value) }
        }
        let lengths: KeyValuePairs<String, [Measure]> = [
            "messages": [.ready, .unacknowledged], "messages_ready": [.ready],
            "messages_unacknowledged": [.unacknowledged],
        ]
        func traffic<Traffic>(_ statistics: [MessageStatistic<Traffic>]) -> [SampledStatistic] {
            statistics.map {
                SampledStatistic(family: .messageRates, group: "message_stats", name: $0.name, measures: [$0.measure])
            }
        }
        let bytes = makeStatistics(.dataRates, ["recv_oct": [.bytesReceived], "send_oct": [.bytesSent]])
        switch self {
        case .cluster:
            return makeStatistics(.lengths, in: "queue_totals", lengths) + traffic(MessageStatistic.ofClients)
        case .virtualHost: return makeStatistics(.lengths, lengths) + traffic(MessageStatistic.ofClients) + bytes
        case .queue:
            return makeStatistics(.lengths, lengths) + makeStatistics(.lengths, ["consumers": [.consumers]])
                + traffic(MessageStatistic.ofQueues)
                + makeStatistics(
                    .messageRates, in: "messages_ended",
                    [
                        "expired": [.expired], "rejected": [.rejected], "maxlen": [.beyondLengthLimit],
                        "delivery_limit": [.beyondDeliveryLimit], "purged": [.purged],
                    ])
        case .exchange:
            return makeStatistics(
                .messageRates, in: "message_stats",
                ["publish_in": [.published], "publish_out": [.routed], "unroutable": [.unroutable]])
        case .node:
            return makeStatistics(
                .nodeStatistics,
                [
                    "mem_used": [.memoryUsed], "disk_free": [.diskFree], "fd_used": [.descriptors],
                    "sockets_used": [.sockets], "io_write_bytes": [.bytesWritten],
                ])
        case .connection: return bytes
        }
    }
}
