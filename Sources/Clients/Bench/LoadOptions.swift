package import AMQPClient
import MQTT
import ManagementFormat

/// The options of a load: its clients, their messages, and its duration.
package struct LoadOptions: Hashable, Sendable {
    /// The nodes' AMQP addresses, assigned round-robin to queues, publishers and consumers.
    package var addresses: [ClientSettings]
    /// The publishers' addresses; empty to use `addresses`.
    package var publisherAddresses: [ClientSettings] = []
    /// The consumers' addresses; empty to use `addresses`.
    package var consumerAddresses: [ClientSettings] = []
    /// Whether publishers and consumers speak AMQP 1.0. Queues are still declared and deleted with AMQP 0-9-1.
    package var usesAMQP10 = false
    /// The nodes' STOMP addresses. If there are any, publishers and consumers use them in rotation, and receipts take
    /// the place of confirms. Queues are still declared and deleted through `addresses`.
    package var stompAddresses: [ClientSettings] = []
    /// The nodes' stream protocol addresses, which are used like `stompAddresses`. `queueType` must be `stream`.
    package var streamAddresses: [ClientSettings] = []
    /// The nodes' MQTT addresses, which are used like `stompAddresses`. Topics take the place of queues.
    package var mqttAddresses: [ClientSettings] = []
    /// Whether MQTT messages with confirms have QoS 2 instead of QoS 1. Without confirms they have QoS 0.
    package var isExactlyOnce = false
    /// The number of queues; 1 to 10,000. They are declared for the run and deleted after it.
    package var queues = 1
    /// The queues' `x-queue-type`; empty for none.
    package var queueType = "quorum"
    /// The number of random routing keys, within each of which order is checked; 0 for none. See `LoadKeys`.
    package var keys = 0
    /// The number of publisher connections; 1 to 1,000. If there are more queues, each publishes to several in turn.
    package var publishers = 1
    /// The number of consumer connections; 0 to 1,000. If there are more queues, each consumes from several. Every
    /// consumer reads every stream. Without consumers, losses cannot be detected.
    package var consumers = 1
    /// The body size in bytes; at least 16.
    package var bodySize = 1024
    package var isPersistent = true
    /// The maximum number of unconfirmed messages per publisher; 0 turns confirms off.
    package var confirmWindow = 100
    /// Messages per second over all publishers, on a fixed schedule; 0 is as fast as the window allows.
    package var rate = 0.0
    /// The prefetch count of each subscription; 0 is no limit.
    package var prefetch: UInt16 = 1_000
    /// The number of deliveries per `basic.ack`.
    package var acknowledgeEvery = 1
    /// Whether consumers use automatic acknowledgements.
    package var noAck = false
    /// The number of messages to publish and confirm before any consumer starts; the run ends once they are drained.
    /// With 0, publishers and consumers run concurrently for `seconds`.
    package var backlog: UInt64 = 0
    /// Consumers drain the backlog with `basic.get`, one message at a time from each of their queues.
    package var usesGet = false
    /// Only declares the queues sequentially, and samples the servers' memory before and 30 seconds afterwards.
    package var declaresOnly = false
    package var seconds = 10.0
    /// The warm-up in seconds. It is excluded from rates, latencies and CPU, but not from the integrity counts.
    package var warmup = 2.0
    /// After this many seconds without progress in the final drain, missing messages count as lost.
    package var drainTimeout = 15.0
    /// Server processes whose CPU and memory are reported.
    package var processes: [Int32] = []
    /// Copied to the report.
    package var label = ""

    package init(addresses: [ClientSettings]) { self.addresses = addresses }

    /// How a client connects. Each uses one address, and does not connect again.
    func plan(for number: Int, named name: String, ownAddresses: [ClientSettings]) -> ClientPlan {
        let choices: [(WireProtocol, [ClientSettings])] = [
            (.mqtt(qos, isPersistent: isPersistent, prefetch: prefetch), mqttAddresses), (.stomp, stompAddresses),
            (.stream(isNamed: false), streamAddresses), (usesAMQP10 ? .amqp10 : .amqp, ownAddresses),
        ]
        let (wire, nodes) = choices.first { !$1.isEmpty } ?? (choices[3].0, addresses)
        return ClientPlan(name, [nodes[number % nodes.count]], wire: wire, retryDelay: nil)
    }

    private var qos: QoS { confirmWindow == 0 ? .atMostOnce : isExactlyOnce ? .exactlyOnce : .atLeastOnce }
    var usesMQTT: Bool { !mqttAddresses.isEmpty }
    var usesStreams: Bool { queueType == "stream" }

    /// The protocol of the publishers and consumers, as the JSON report names it.
    var protocolName: String {
        if usesAMQP10 { return "amqp10" }
        return usesMQTT ? "mqtt" : !streamAddresses.isEmpty ? "stream" : stompAddresses.isEmpty ? "amqp091" : "stomp"
    }

    var summary: String {
        if declaresOnly { return "\(queues.counted("queue")) declared one by one" }
        let queue = queueType.isEmpty ? "queue" : queueType + " queue"
        var parts = [
            queues.counted(usesMQTT ? "topic" : usesStreams ? "stream" : queue),
            publishers.counted("publisher"),
            consumers.counted("consumer"), "\(bodySize.withCommas)-byte messages",
            confirmWindow == 0 ? "no confirms" : "confirm window \(confirmWindow.withCommas)",
        ]
        if keys > 0 { parts.append(keys.counted("key")) }
        if usesAMQP10 { parts.append("over AMQP 1.0") }
        if !stompAddresses.isEmpty { parts.append("over STOMP") }
        if !streamAddresses.isEmpty { parts.append("over the stream protocol") }
        if usesMQTT { parts.append("over MQTT with QoS \(qos.rawValue)") }
        if !isPersistent { parts.append(usesMQTT ? "clean sessions" : "transient") }
        if noAck { parts.append("automatic acknowledgements") }
        if rate > 0 { parts.append("\(rate.withCommas) messages per second") }
        if backlog > 0 { parts.append("backlog \(backlog.withCommas)") }
        if usesGet { parts.append("drained with basic.get") }
        return parts.joined(separator: ", ")
    }

    package func validate() throws(BenchError) {
        try require(!addresses.isEmpty, "no AMQP address was given")
        try require(
            stompAddresses.isEmpty || publisherAddresses.isEmpty && consumerAddresses.isEmpty,
            "--stomp cannot be combined with --publish-to or --consume-from")
        try require((1...10_000).contains(queues), "--queues must be between 1 and 10000")
        try require((1...1_000).contains(publishers), "--publishers must be between 1 and 1000")
        try require((0...1_000).contains(consumers), "--consumers must be between 0 and 1000")
        try require(
            (MessageBody.minimumSize...16 << 20).contains(bodySize),
            "--size must be between \(MessageBody.minimumSize) bytes and 16 MiB")
        try require((0...1_000_000).contains(confirmWindow), "--window must be between 0 and 1000000")
        try require(rate == 0 || (0.001...1e8).contains(rate), "--rate must be 0, or between 0.001 and 100000000")
        try require(
            backlog <= 1_000_000_000 && backlog % UInt64(publishers) == 0,
            "--backlog must be at most 1000000000 and a multiple of --publishers")
        guard acknowledgeEvery >= 1, noAck || prefetch == 0 || acknowledgeEvery <= Int(prefetch) else {
            throw .invalidOption("--ack-every must be between 1 and --prefetch; otherwise deliveries would stop")
        }
        for duration in [warmup, drainTimeout] {
            try require(duration >= 0 && duration <= 86_400, "--warmup must be between 0 and 86400 seconds")
        }
        try require(seconds > 0 && seconds <= 86_400, "--seconds must be greater than 0 and at most 86400")
        try require(
            !usesGet || backlog > 0 && confirmWindow > 0 && protocolName == "amqp091" && !usesStreams && keys == 0,
            "--get requires --backlog, confirms and AMQP 0-9-1, and excludes streams and --keys")
        try validateStreams()
        try validateMQTT()
        try validateAMQP10()
        try validateKeys()
    }

    private func validateKeys() throws(BenchError) {
        guard keys != 0 else { return }
        try require(
            (1...1_000_000 / publishers).contains(keys), "--keys times --publishers must be between 0 and 1000000")
        try require(
            protocolName == "amqp091" && !usesStreams && !noAck,
            "--keys requires AMQP 0-9-1, and cannot be combined with streams or --no-ack")
    }

    private func validateAMQP10() throws(BenchError) {
        guard usesAMQP10 else { return }
        try require(
            stompAddresses.isEmpty && !usesMQTT && !usesStreams && !declaresOnly,
            "--amqp10 cannot be combined with --stomp, --mqtt, --declare-only or streams")
        guard (addresses + publisherAddresses + consumerAddresses).allSatisfy({ $0.tls == nil }) else {
            throw .invalidOption("--amqp10 cannot be combined with TLS")
        }
    }

    private func validateMQTT() throws(BenchError) {
        try require(
            !isExactlyOnce || usesMQTT && confirmWindow > 0, "--exactly-once requires --mqtt and a --window above 0")
        guard usesMQTT else { return }
        try require(
            [stompAddresses, streamAddresses, publisherAddresses, consumerAddresses].allSatisfy(\.isEmpty),
            "--mqtt cannot be combined with other addresses for publishers or consumers")
        try require(
            queueType == "quorum" && backlog == 0 && !declaresOnly && !noAck && acknowledgeEvery == 1,
            "--mqtt cannot be combined with --queue-type, --backlog, --declare-only, --no-ack or --ack-every")
    }

    private func validateStreams() throws(BenchError) {
        if usesStreams {
            try require(stompAddresses.isEmpty, "--stomp cannot be combined with streams")
            try require(!noAck && prefetch > 0, "streams cannot be read with --no-ack or --prefetch 0")
        }
        guard !streamAddresses.isEmpty else { return }
        try require(usesStreams, "--stream-protocol requires the queue type 'stream'")
        try require(
            publisherAddresses.isEmpty && consumerAddresses.isEmpty,
            "--stream-protocol cannot be combined with --publish-to or --consume-from")
        try require(
            queues <= 256 && confirmWindow > 0 && bodySize <= WireProtocol.maximumStreamBodySize,
            "--stream-protocol requires confirms, at most 256 streams and a --size of at most "
                + "\(WireProtocol.maximumStreamBodySize) bytes")
    }
}
