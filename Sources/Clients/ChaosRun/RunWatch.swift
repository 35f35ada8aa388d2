import Bench
import ClientObserver
import Foundation
package import LocalCluster
import ManagementClient
import ManagementFormat

/// Everything that was observed during a run. Times are those of `ClientJournal`.
package struct RunEvidence: Sendable {
    var began: Double
    var ended = 0.0
    var nodes: Int
    var connections: [ConnectionRecord] = []
    var faults: [FaultRecord] = []
    var outages: [ClientJournal.Outage] = []
    /// Dropped unroutable messages by connection ID. Only channels that were open at a reading are counted.
    var unroutable: [Int: (client: String, count: Int)] = [:]
    /// Dropped unroutable messages of all AMQP 0-9-1 clients. The nodes include unroutable dead letters.
    var unroutableTotal = 0
    /// By fault: the slowest failover of a queue in seconds, or 0 if there was none.
    var failovers: [Int: Double] = [:]
    var messages = MessageSummary()
    var queues: [QueueName: QueueReading] = [:]
    /// Whether a node has listed the queues at the end.
    var areQueuesCounted = false
    /// The protocols that clients used, and whose messages the relay does not follow.
    var unobservedProtocols: [String] = []
    var crashedNodes: [Int] = []
    /// What could not be observed.
    var gaps: Set<String> = []
    var earlyEndReason: String?
}

/// Collects the evidence of a run from the client relay and from the nodes' own counters.
package actor RunWatch {
    private struct Identity {
        let name: String?
        let library: String?
        let heartbeat: Int?
    }

    /// The maximum number of queues whose failovers are read.
    private static let queueLimit = 30
    /// Beyond this many queues, those that are gone are forgotten.
    private static let readingLimit = 40_000
    private static let unroutableSeries = "rabbitmq_global_messages_unroutable_dropped_total{protocol=\"amqp091\"} "

    nonisolated let began = ClientJournal.now
    private let cluster: Cluster
    private var journal = ClientJournal()
    private var evidence: RunEvidence
    /// The identities of the connections that the relay cannot decode, by connection ID.
    private var identities: [Int: Identity] = [:]
    /// The count of dropped unroutable messages, by the PID of the node.
    private var unroutable: [Int32: Int] = [:]

    package init(_ cluster: Cluster) {
        self.cluster = cluster
        evidence = RunEvidence(began: began, nodes: cluster.members.count)
    }

    /// Polls the nodes' counters until the task is cancelled.
    package func run() async {
        async let _ = watchQueues()
        while (try? await pause(seconds: 0.5)) != nil { await readCounters() }
    }

    /// Reads the queues about once a second, and less often if there are so many that this would load the nodes.
    private func watchQueues() async {
        var seconds = 0.0
        while (try? await pause(seconds: min(max(1, 5 * seconds), 30))) != nil {
            let start = ClientJournal.now
            _ = await readQueues(timeout: 1 + Int(2 * seconds))
            seconds = ClientJournal.now - start > 0.2 && evidence.queues.count > 100 ? ClientJournal.now - start : 0
        }
    }

    /// Snapshots the connection journal, ends all faults, and reads the nodes' final counts.
    package func finish() async -> RunEvidence {
        let ended = ClientJournal.now
        do { try update() } catch { recordEarlyEnd(error) }
        let final = journal
        _ = newCrashes()
        // Heal first, because a paused or partitioned node cannot be queried.
        _ = try? Healing(cluster).endFaults(isQuiet: true)
        await readFailovers()
        do {
            try ClientRelayControl(cluster).freeze()
            await countQueues()
            await readCounters()
            evidence.messages = try ClientRelayControl(cluster).messages(at: ended) ?? MessageSummary()
        } catch { recordEarlyEnd(error) }
        var result = evidence
        result.ended = ended
        result.connections = (final.closed + final.open).map(withIdentity).sorted { $0.opened < $1.opened }
        // A crash fault fires only at an acknowledgement. Drop those that never fired.
        result.faults = final.faults.compactMap { fault in
            guard fault.isCrash else { return fault }
            guard let time = result.connections.lazy.compactMap({ $0.hit(by: fault)?.time }).first else { return nil }
            var crash = fault
            (crash.began, crash.ended) = (time, time)
            return crash
        }.sorted { $0.began < $1.began }
        result.outages = final.outages
        let unobserved = result.connections.filter { !$0.activity.isDecoded }
        result.unobservedProtocols = Set(unobserved.map { $0.listener == "AMQP" ? "AMQP 1.0" : $0.listener }).sorted()
        result.unroutableTotal = unroutable.values.sum(\.self)
        return result
    }

    func recordEarlyEnd(_ error: any Error) { evidence.earlyEndReason = evidence.earlyEndReason ?? "\(error)" }

    // MARK: The relay

    private func update() throws(LocalFailure) { try journal.update(from: ClientRelayControl(cluster)) }

    private func withIdentity(_ connection: ConnectionRecord) -> ConnectionRecord {
        guard let identity = identities[connection.id] else { return connection }
        var identifiedConnection = connection
        identifiedConnection.activity.name = identity.name
        identifiedConnection.activity.library = identity.library
        identifiedConnection.activity.heartbeat = identity.heartbeat
        return identifiedConnection
    }

    private func closed(since time: Double) -> [ConnectionRecord] {
        // A connection that its client closed during a fault enters the journal late, out of order.
        journal.closed.reversed().prefix { $0.end?.time ?? 0 >= time || $0.end?.fault != nil }
            .filter { $0.end?.time ?? 0 >= time }
    }

    func openConnections() throws -> [ConnectionRecord] {
        try update()
        return journal.open.filter { $0.end == nil }.map(withIdentity)
    }

    /// The open connections, and those that their clients have closed within the last second.
    func recentConnections() throws -> [ConnectionRecord] {
        try openConnections() + closed(since: ClientJournal.now - 1).filter { $0.end?.isByClient == true }
    }

    func connections(hitBy fault: FaultRecord) throws -> [ConnectionRecord] {
        try update()
        return (journal.open + closed(since: fault.began)).filter { $0.hit(by: fault) != nil }.map(withIdentity)
    }

    /// The names of the clients that may know only one address.
    func clientsOfOneNode() -> Set<String> {
        let clients = Dictionary(grouping: (journal.closed.suffix(1_000) + journal.open).map(withIdentity), by: \.name)
        return Set(clients.filter { Set($0.value.map(\.node)).count == 1 }.keys)
    }

    /// Whether some client acknowledges messages but has never lost a connection with an unacknowledged one.
    func hasUntestedConsumer() -> Bool {
        let testedClients = Set(
            journal.closed.filter { $0.end?.fault != nil && $0.activity.unacknowledged > 0 }.map(\.name.withoutCounters)
        )
        return journal.open.contains {
            $0.activity.acknowledged > 0 && !testedClients.contains($0.name.withoutCounters)
        }
    }

    // MARK: The nodes

    func newCrashes() -> [Int] {
        let crashed = cluster.members.filter { !evidence.crashedNodes.contains($0.number) && $0.hasEverCrashed }
        evidence.crashedNodes += crashed.map(\.number)
        return crashed.map(\.number)
    }

    /// Queries the nodes for what the relay cannot see: client identities and unroutable messages.
    func readCounters() async {
        guard let open = try? openConnections() else { return }
        let recent = open + closed(since: ClientJournal.now - 10)
        // A node without clients may still drop dead letters.
        let hasMessages = recent.contains { $0.activity.published + $0.activity.delivered > 0 }
        for node in cluster.members {
            let connections = recent.filter { $0.node == node.number }
            guard node.state == .running, let process = node.processID else { continue }
            let ids = Dictionary(connections.map { (Int64($0.peerPort), $0.id) }) { first, _ in first }
            let client = node.client(timeout: 2)
            func fetchRelayedItems(_ kind: String) async throws(ManagementFailure) -> [(id: Int, item: JSON)] {
                try await client.list([kind]).filter {
                    $0["node"]?.string?.split(separator: "@").contains(node.name[...]) == true
                }.compactMap { item in
                    let port = (item["connection_details"] ?? item)["peer_port"]?.integer
                    return port.flatMap { ids[$0] }.map { ($0, item) }
                }
            }
            do throws(ManagementFailure) {
                let undecodedIDs = Set(connections.filter { $0.end == nil && !$0.activity.isDecoded }.map(\.id))
                    .filter { identities[$0] == nil }
                for (id, item) in undecodedIDs.isEmpty ? [] : try await fetchRelayedItems("connections")
                where undecodedIDs.contains(id) {
                    identities[id] = Identity(
                        name: item["user_provided_name"]?.string,
                        library: item["protocol"]?.string.map { "\($0) client" },
                        heartbeat: item["timeout"]?.integer.map(Int.init))
                }
                guard hasMessages, let total = Self.unroutableCount(in: try await client.metrics()),
                    total > unroutable[process] ?? 0
                else { continue }
                unroutable[process] = total
                let names = Dictionary(connections.map { ($0.id, $0.name) }) { $1 }
                for (id, channels) in Dictionary(grouping: try await fetchRelayedItems("channels"), by: \.id) {
                    let dropped = channels.sum { Int($0.item["message_stats"]?["drop_unroutable"]?.integer ?? 0) }
                    guard dropped > evidence.unroutable[id]?.count ?? 0 else { continue }
                    evidence.unroutable[id] = (names[id] ?? "", dropped)
                }
            } catch {
                // Ignore other errors: the faults cause them, and the next reading catches up.
                guard case .refused(401...403, _) = error else { continue }
                evidence.gaps.insert("The nodes' counters, such as unroutable messages: they refuse the user 'guest'.")
            }
        }
    }

    /// - Returns: whether a node has answered.
    private func readQueues(timeout: Int) async -> Bool {
        let faulty = Set(journal.faults.suffix(3).filter { $0.ended == nil }.flatMap(\.nodes))
        let nodes = cluster.members.filter { $0.state == .running }
        for node in nodes.filter({ !faulty.contains($0.number) }) + nodes.filter({ faulty.contains($0.number) }) {
            let client = node.client(timeout: timeout)
            guard let list = try? await client.get(["queues"], query: "columns=" + QueueReading.columns).array,
                !Task.isCancelled
            else { continue }
            var readings = evidence.queues.count < Self.readingLimit ? evidence.queues.mapValues(\.gone) : [:]
            for queue in list {
                let name = QueueName(vhost: queue["vhost"]?.string ?? "/", name: queue["name"]?.string ?? "")
                var reading = evidence.queues[name] ?? QueueReading()
                reading.update(from: queue)
                // The relay counts all server-named queues as one.
                if !name.name.hasPrefix("amq.gen-") { readings[name] = reading }
            }
            evidence.queues = readings
            return true
        }
        return false
    }

    /// Reads the queues until the last commands of the clients have taken effect, and every queue has a leader.
    private func countQueues() async {
        let deadline = ClientJournal.now + 3
        var previous: [QueueName: QueueReading.Contents?]?
        while await readQueues(timeout: 10) {
            evidence.areQueuesCounted = true
            let contents = evidence.queues.filter { $1.exists && !$1.isStream && !$1.isTemporary }.mapValues(\.contents)
            let isSettled = contents == previous && !contents.values.contains(nil)
            guard !isSettled, ClientJournal.now < deadline, (try? await pause(seconds: 0.1)) != nil else { return }
            previous = contents
        }
        evidence.areQueuesCounted = false
        for name in evidence.queues.keys { evidence.queues[name]?.contents = nil }
    }

    private static func unroutableCount(in metrics: String) -> Int? {
        metrics.withCString { text in strstr(text, unroutableSeries).map { atol($0 + unroutableSeries.utf8.count) } }
    }

    /// Reads the queues' failover times. Call after each fault, because a node forgets them when it restarts.
    func readFailovers() async {
        try? update()
        let faults = journal.faults.filter { $0.connectionFault == nil }
        // No failover is recorded when all nodes fail.
        guard let last = faults.last, evidence.failovers[last.id] == nil, !last.nodes.isEmpty,
            let node = cluster.members.first(where: { $0.state == .running && !last.nodes.contains($0.number) })
        else { return }
        let client = node.client(timeout: 2)
        guard let queues = try? await client.get(["queues"], query: "columns=name,vhost").array else { return }
        let wallClockOffset = Date().timeIntervalSince1970 - ClientJournal.now
        var isComplete = last.ended != nil && queues.count <= Self.queueLimit
        for queue in queues.prefix(Self.queueLimit) {
            do throws(ManagementFailure) {
                let failovers = try await QueueFailovers(
                    client, vhost: queue["vhost"]?.string ?? "/", queue: queue["name"]?.string ?? "")
                for (timeline, _) in failovers.all {
                    // Exclude the wait for the first confirm, which depends on a publisher and not on the broker.
                    let seconds = Double(timeline.stages.filter { $0.name != "confirm" }.sum(\.microseconds)) / 1e6
                    let end = Double(timeline.began_microseconds) / 1e6 + seconds - wallClockOffset
                    // The relay detects an unannounced fault up to one tick late.
                    guard let fault = faults.last(where: { $0.began - 0.1 <= end }) else { continue }
                    evidence.failovers[fault.id] = max(seconds, evidence.failovers[fault.id] ?? 0)
                }
            } catch {
                if case .refused(let status, _) = error, status == 404 || status == 501 { continue }
                isComplete = false
                break
            }
        }
        if isComplete && evidence.failovers[last.id] == nil { evidence.failovers[last.id] = 0 }
    }
}
