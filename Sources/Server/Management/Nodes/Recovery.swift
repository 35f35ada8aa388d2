import Gateway
import GatewayHost
import Hummingbird
package import LogStore
import NodeRuntime
import Primitives
package import Replication
import Topology

/// `/api/nodes/NAME/recovery`: what the node read at its last start, how long that took, and what the background scrub
/// has found since. Each node answers only for itself.
struct Recovery {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("nodes/:name/recovery") { _, context in
            let name = try context.part("name")
            try context.principal.checkMonitor()
            let source = try await view.read { broker in
                let ownName = Nodes.name(of: broker.mainShard.node, in: broker.topology)
                guard name == ownName else {
                    throw HTTPError(.notFound, message: "this node is \(ownName); send the request to \(name) directly")
                }
                return RecoverySource(broker)
            }
            return NodeRecovery(source, name: name)
        }
    }
}

/// The inputs of the report. Copying them on the event loop is cheap, whatever the number of queues.
private struct RecoverySource: Sendable {
    let topology: Topology
    let layout: ShardLayout
    let ledgers: [RecoveryStatistics]
    let opening: DirectoryOpening
    let scrub: ScrubView

    init(_ broker: NodeBroker) {
        let replication = broker.replication
        topology = broker.topology
        layout = broker.mainShard.layout
        ledgers = broker.mapShards(\.recovery)
        opening = replication.opening
        scrub = ScrubView(replication.scrubTotals, broker.mainShard.repairs)
    }
}

package struct NodeRecovery: ResponseEncodable {
    package var node: String
    package var incarnation: UInt32
    /// Milliseconds since 1970.
    package var started_at: UInt64
    package var open_milliseconds: UInt64
    package var store: StoreRecovery
    package var scrub: ScrubView
    /// The recovery of the metadata group; nil if the node started without metadata.
    package var metadata: QueueRecovery?
    package var queues: [QueueRecovery]

    fileprivate init(_ source: RecoverySource, name: String) {
        let topology = source.topology
        func groupRecovery(_ name: String, _ vhost: String, _ group: GroupID) -> QueueRecovery? {
            source.ledgers[source.layout.shard(of: group)][group].map { recovered in
                QueueRecovery(
                    name: name, vhost: vhost, recovered,
                    leader: recovered.leader.map { Nodes.name(of: $0, in: topology) })
            }
        }
        self.init(
            node: name, source.opening, scrub: source.scrub,
            metadata: groupRecovery("", "", .topology),
            queues: topology.groups.compactMap { queue in
                groupRecovery(queue.name, queue.vhost, queue.group)
            })
    }

    package init(
        node: String, _ opening: DirectoryOpening, scrub: ScrubView, metadata: QueueRecovery?, queues: [QueueRecovery]
    ) {
        self.node = node
        incarnation = opening.incarnation.rawValue
        started_at = opening.startedAt.milliseconds
        open_milliseconds = opening.duration.nanoseconds / 1_000_000
        store = StoreRecovery(opening.report)
        self.scrub = scrub
        self.metadata = metadata
        self.queues = queues
    }
}

/// The statistics of reading the log at startup.
package struct StoreRecovery: Encodable, Sendable {
    package var segments: Int
    package var sealed_segments: Int
    package var frames: Int
    package var records: Int
    package var bytes_read: Int
    package var torn_bytes: Int
    package var damaged_records: Int
    package var lost_frames: Int
    package var clean_stop: Bool

    package init(_ report: RecoveryReport) {
        segments = report.segments
        sealed_segments = report.sealedSegments
        frames = report.frames
        records = report.records
        bytes_read = report.bytesRead
        torn_bytes = report.tornBytes
        damaged_records = report.damagedRecords
        lost_frames = report.lostFrames
        clean_stop = report.cleanStop
    }
}

/// The background scrub's progress, and the damage found by scrubbing, recovery or ordinary reads.
package struct ScrubView: Encodable, Sendable {
    package var passes: Int
    package var segments: Int
    package var bytes: Int
    package var damaged_segments: Int
    package var damaged_entries: Int
    package var repaired_entries: Int
    package var rewritten_records: Int

    package init(_ totals: ScrubTotals, _ repairs: RepairTotals) {
        passes = totals.passes
        segments = totals.segments
        bytes = totals.bytes
        damaged_segments = totals.damagedSegments
        damaged_entries = repairs.found
        repaired_entries = repairs.repaired
        rewritten_records = repairs.rewritten
    }
}

package struct QueueRecovery: Encodable, Sendable {
    package var name: String
    package var vhost: String
    package var entries: UInt32
    package var entry_bytes: UInt64
    package var snapshot_index: UInt64
    package var snapshot_bytes: UInt32
    package var last_index: UInt64
    package var missing: UInt32
    package var damaged: UInt32
    package var repaired: UInt32
    package var replayed: UInt32
    package var caught_up: Bool
    /// The time from opening the data directory until the replica caught up; omitted until it has.
    package var caught_up_milliseconds: UInt64?
    /// The leader when the replica caught up; omitted if there was nothing to apply.
    package var leader: String?

    package init(name: String, vhost: String, _ recovered: GroupRecovery, leader: String?) {
        self.name = name
        self.vhost = vhost
        entries = recovered.entries
        entry_bytes = recovered.entryBytes
        snapshot_index = recovered.snapshotIndex.rawValue
        snapshot_bytes = recovered.snapshotBytes
        last_index = recovered.lastIndex.rawValue
        missing = recovered.missing
        damaged = recovered.damaged
        repaired = recovered.repaired
        replayed = recovered.replayed
        caught_up = recovered.isCaughtUp
        caught_up_milliseconds = recovered.caughtUpAfter.map { $0.nanoseconds / 1_000_000 }
        self.leader = leader
    }
}
