import Foundation
import Gateway
import GatewayHost
import LogStore
import ManagementFormat
import NodeRuntime
import PeerLink
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// A node's statistics for one scrape, summed over its event loops.
struct NodeMetricValues: Sendable {
    var name: String
    var cluster: String
    /// An ID that is stable for the cluster's lifetime.
    var clusterID: String
    var uptime: Interval
    var resources: NodeResources?
    var clients = ClientTotals()
    var churn = Churn()
    var logins: [ClientProtocol: LoginAttempts.Counts]
    var sums = ClientSums()
    var protocols: [ProtocolMetricValues] = []
    var deadLetters = MessageTraffic()
    var ignoredDelays: UInt64 = 0
    var confirms: BucketHistogram?
    var times: ShardTimes
    var syncs: BucketHistogram
    var writtenBytes: UInt64
    var failedWrites: UInt64
    /// The directory of the node's log.
    private var directory: String
    var repairs: RepairTotals
    var removals: [(queueType: String, counts: RemovalCounts)]
    /// Milliseconds by which the node's clock is ahead of the majority's; negative if it is behind.
    var clockError: Int64
    var leaderlessGroups: Int
    let shards: Int
    let faults: [ConfigurationFault]
    var peers: [(name: String, status: PeerStatus)]
    var directoryWait: DirectoryWait?

    /// The statistics of one event loop.
    struct Part: Sendable {
        var clients: ByProtocol<ClientTotals>
        var churn: Churn
        var sums: ClientSums
        var traffic: ByProtocol<MessageTraffic>
        var deadLetters: MessageTraffic
        var ignoredDelays: UInt64
        var messageSizes: ByProtocol<BucketHistogram>
        var confirms: BucketHistogram

        init(_ loop: GatewayLoop) {
            clients = loop.clientsByProtocol
            churn = loop.statistics.churn
            sums = loop.clientSums
            traffic = loop.trafficByProtocol
            deadLetters = loop.statistics.deadLetters
            ignoredDelays = loop.statistics.ignoredDelays
            messageSizes = loop.statistics.messageSizes
            confirms = loop.statistics.confirmTimes
        }
    }

    /// The number of log segment files. This reads the directory, so it must not run on an event loop.
    var segments: Int {
        let files = try? FileManager.default.contentsOfDirectory(atPath: directory)
        return files?.count { $0.hasPrefix("segment-") } ?? 0
    }

    init(_ broker: NodeBroker, _ parts: [Part], faults: [ConfigurationFault]) {
        self.faults = faults
        let replication = broker.replication
        let shard = broker.mainShard
        let topology = broker.topology
        name = Nodes.name(of: broker.nodeID, in: topology)
        cluster = broker.clusterName
        clusterID = shard.initialMembers.first.map { "\($0.directoryID)" } ?? ""
        uptime = .now - replication.startedAt
        logins = broker.loop?.connectionCount.loginAttempts.counts ?? [:]
        resources = broker.loop?.alarms.resources(of: broker.nodeID)
        times = shard.times
        let log = replication.logTotals
        syncs = log.syncs
        writtenBytes = log.bytes
        failedWrites = broker.replication.disk.writeFailures.count
        directory = replication.configuration.directory
        repairs = shard.repairs
        var quorum = RemovalCounts()
        var classic = RemovalCounts()
        for departures in broker.mapShards(\.queues.departures) {
            quorum.add(departures.quorum, since: RemovalCounts())
            classic.add(departures.classic, since: RemovalCounts())
        }
        removals = [
            (QueueType.quorum.metricLabel, quorum),
            (QueueType.classic.metricLabel, classic),
        ]
        shards = replication.configuration.shard.shards
        clockError = shard.clockError
        leaderlessGroups = shard.leaderlessGroups
        directoryWait = shard.directoryWait
        peers = replication.peerStatus.map { (Nodes.name(of: $0.endpoint.node, in: topology), $0) }
        protocols = broker.reportedProtocols { key in
            parts.contains { $0.clients[key].connections > 0 || $0.traffic[key] != MessageTraffic() }
        }.map { ProtocolMetricValues($0, parts) }
        for part in parts {
            clients = part.clients.values.reduce(clients, +)
            churn += part.churn
            sums += part.sums
            deadLetters += part.deadLetters
            ignoredDelays += part.ignoredDelays
            confirms = confirms.map { $0 + part.confirms } ?? part.confirms
        }
    }
}

struct ProtocolMetricValues: Sendable {
    let clientProtocol: ClientProtocol
    var clients = ClientTotals()
    var traffic = MessageTraffic()
    var messageSizes: BucketHistogram?

    init(_ clientProtocol: ClientProtocol, _ parts: [NodeMetricValues.Part]) {
        self.clientProtocol = clientProtocol
        for part in parts {
            clients = clients + part.clients[clientProtocol]
            traffic += part.traffic[clientProtocol]
            let sizes = part.messageSizes[clientProtocol]
            messageSizes = messageSizes.map { $0 + sizes } ?? sizes
        }
    }

    var labels: Exposition.Labels { [("protocol", clientProtocol.rawValue)] }
}

extension QueueType {
    /// The value of the label `queue_type`.
    var metricLabel: String { "rabbit_\(rawValue)_queue" }
}

/// The process's open file descriptors and their limit; nil if unavailable.
struct DescriptorCount: Sendable {
    var open: Int?
    var limit: UInt64?

    init() {
        open = try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count
        limit = UInt64(exactly: sysconf(Int32(_SC_OPEN_MAX)))
    }
}
