import Primitives
import QuorumQueue
import Replication
import Topology

/// Publishes orphaned spools to a node-local queue, once each. A spool (hinted handoff) holds messages in the metadata
/// while the queue's node is unreachable; it is orphaned when the node that wrote it can no longer deliver them.
struct SpoolReplay {
    private static let retryInterval = Interval.seconds(1)

    /// The spools that were replayed, and that the metadata still has.
    private var replayedSpools: [SpoolID] = []
    /// When to propose again that the metadata remove the replayed spools.
    private(set) var retryTime = Instant.distantFuture

    /// Returns the batches to propose, and asks the metadata to remove the spools.
    mutating func run(for group: GroupID, on host: MachineHost) -> [CommandBatch] {
        let spools = host.topology.spools
        let orphans = spools.orphans(of: group)
        var batches: [CommandBatch] = []
        for id in orphans {
            if !replayedSpools.contains(id) {
                let session = SessionID(
                    gateway: GatewayID(node: host.node, loop: SpooledBatches.replayLoop),
                    incarnation: host.ownIncarnation,
                    number: host.nextRequestID())
                batches += SpooledBatches.replay(spools.contents(of: id), in: session)
            }
            host.propose(.endSpool(id, isDelivered: true))
        }
        replayedSpools = orphans
        retryTime = orphans.isEmpty ? .distantFuture : host.now + SpoolReplay.retryInterval
        return batches
    }
}
