import ManagementFormat
package import Primitives

package struct LoadReport: Sendable {
    package let options: LoadOptions
    package var server = ServerIdentity()
    package var measured = Interval.zero
    /// Rates are in messages per second of the measured period.
    package var publishRate = 0.0
    package var confirmRate = 0.0
    package var deliverRate = 0.0
    /// Deliveries per second while a complete backlog was consumed. For streams, this is the sum over all readers.
    package var drainRate: Double?
    /// The mean time per declaration, if queues were declared sequentially.
    package var declareMilliseconds: Double?
    /// Per server process; nil without processes.
    package var residentBytesPerQueue: Double?
    /// Bytes resident in the server processes before the run's first message; nil without processes.
    package var idleResidentBytes: UInt64?
    /// Counts published messages if confirms are off.
    package var confirmedPerSecond: [UInt64] = []
    package var deliveredPerSecond: [UInt64] = []
    /// From the send until the confirm. With a fixed rate, it counts from the scheduled send time.
    package var confirmLatency = LatencySummary()
    /// From the send until the delivery, counted like `confirmLatency`.
    package var deliveryLatency = LatencySummary()
    package var longestConfirmGap = Interval.zero
    package var longestDeliveryGap = Interval.zero
    /// The longest delay of this client in sending a due message. If it exceeds the latencies, the client caused them.
    package var longestSendDelay = Interval.zero
    /// User and system time of the server processes, from the end of the warm-up until all messages were consumed; nil
    /// without processes.
    package var serverCPUSeconds: Double?
    /// `serverCPUSeconds` per million confirmed messages, or published ones if confirms are off.
    package var serverCPUPerMillion: Double?
    /// Bytes resident in the server processes at the end; with a backlog, when it was complete.
    package var serverResidentBytes: UInt64?
    /// User and system time of this program in the same period.
    package var clientCPUSeconds = 0.0
    /// The message counts, including the warm-up. Losses are counted only if there are consumers.
    package var integrity = Integrity()
    package var nacked: UInt64 = 0
    package var blockedCount = 0
    /// Why the run ended early.
    package var failure: String?

    package init(options: LoadOptions) { self.options = options }

    /// Whether no client failed, and no message was lost, fabricated, reordered or left unconfirmed.
    package var isClean: Bool { failure == nil && integrity.isClean && integrity.unconfirmed == nacked }

    package var json: String { document.description }

    var document: JSON {
        [
            "command": "bench", "verdict": .string(result), "label": .string(options.label), "ok": .bool(isClean),
            "server": .string(server.name),
            "server_build": server.build.map { .string($0) } ?? .null,
            "client_build": .string(BuildKind.current.rawValue),
            "scenario": [
                "queues": .count(options.queues), "queue_type": .string(options.queueType),
                "publishers": .count(options.publishers), "keys": .count(options.keys),
                "consumers": .count(options.consumers), "size": .count(options.bodySize),
                "confirm_window": .count(options.confirmWindow), "rate": .rounded(options.rate),
                "prefetch": .count(options.prefetch),
                "ack_every": .count(options.acknowledgeEvery), "no_ack": .bool(options.noAck),
                "persistent": .bool(options.isPersistent), "backlog": .count(options.backlog),
                "protocol": .string(options.protocolName), "get": .bool(options.usesGet),
                "declares_only": .bool(options.declaresOnly),
                "seconds": .rounded(options.seconds),
                "warmup": .rounded(options.warmup),
            ], "measured_s": .rounded(measured.inSeconds), "published_per_s": .rounded(publishRate),
            "confirmed_per_s": .rounded(confirmRate), "delivered_per_s": .rounded(deliverRate),
            "drained_per_s": .rounded(drainRate), "declare_ms": .rounded(declareMilliseconds),
            "resident_bytes_per_queue": .rounded(residentBytesPerQueue),
            "idle_resident_bytes": idleResidentBytes.map { .count($0) } ?? .null,
            "per_second_confirmed": .array(confirmedPerSecond.map { .count($0) }),
            "per_second_delivered": .array(deliveredPerSecond.map { .count($0) }),
            "confirm_latency": confirmLatency.json, "end_to_end_latency": deliveryLatency.json,
            "longest_confirm_gap_ms": longestConfirmGap.json, "longest_delivery_gap_ms": longestDeliveryGap.json,
            "worst_lag_ms": longestSendDelay.json, "server_cpu_s": .rounded(serverCPUSeconds),
            "server_cpu_s_per_million": .rounded(serverCPUPerMillion),
            "server_resident_bytes": serverResidentBytes.map { .count($0) } ?? .null,
            "client_cpu_s": .rounded(clientCPUSeconds), "integrity": integrity.json, "nacked": .count(nacked),
            "blocked": .count(blockedCount), "failure": failure.map { .string($0) } ?? .null,
        ]
    }
}
