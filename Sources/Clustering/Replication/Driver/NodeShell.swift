package import LogStore
package import PeerLink
package import Primitives

/// A ``NodeDriver``'s interface to the clocks, the event loop, the disk and the process. No call blocks.
package protocol NodeShell: AnyObject {
    var now: Instant { get }
    var wall: WallTime { get }
    /// Runs `task` on the main event loop, after the events that are already pending.
    func execute(_ task: @escaping () -> Void)
    /// Calls `NodeDriver.timerFired` at this time. Replaces any earlier timer.
    func setTimer(_ time: Instant)

    /// Starts the log writes, disk reads and snapshot work of a tick of the main shard.
    func perform(_ output: ShardOutput)
    var lastFrame: UInt64 { get }
    func setDiskAlarm(_ isRaised: Bool)
    func lendSegment()
    /// Rewrites the file `stamp` in the background; see `CopyDetectionStamp`. It may fail.
    func renewStamp()
    /// Writes ``PeerLogPositions`` in the background, after the stamp. It may fail.
    func save(_ peerLogPositions: [DirectoryID: ProcessLogPosition])
    /// Writes the counts in the background, and then calls `completion` on the main event loop.
    func save(_ counts: StoredCounts, completion: @escaping (_ isDurable: Bool) -> Void)
    /// Changes the machine's memory of the log at once; see `RememberedLog`.
    func remember(_ standing: RememberedLog.Standing)
    /// Records a proved rollback in the file `stamp`, in the background and after earlier renewals.
    func markRolledBack()

    /// Adds the shard's new peers to the peer links, and removes the peers that are not in `kept`.
    func updatePeers(keeping kept: [NodeID])
    func announce(_ report: DirectoryReport, cluster: ClusterID?)
    /// Sets, for each peer, the hash of the groups that this node leads, which heartbeats carry.
    func publish(digests: [NodeID: UInt64])

    func end(_ ending: NodeEnding)
    func note(_ notice: NodeNotice)
}

/// The peer links and the failure detector, as a ``NodeDriver`` uses them. `PeerLinks` describes the methods.
package protocol PeerTransport: AnyObject {
    func send(_ payload: Bytes, to node: NodeID)
    func flush()
    func isBackedUp(_ node: NodeID) -> Bool
    func reset(_ node: NodeID, _ reason: PeerLinkDownReason)
    func linkedPeer(_ node: NodeID) -> PeerIdentity?
    func features(of node: NodeID) -> UInt64?
    func route(to node: NodeID) -> PeerRoute?
    func address(of node: NodeID) -> PeerAddress?
    func liveness(of node: NodeID) -> LivenessStatus
    func silence(of node: NodeID) -> Interval
    func lastHeartbeat(of node: NodeID) -> Heartbeat?
    func frames(of directoryID: DirectoryID) -> [ProcessLogPosition]
    func isRolledBack(_ process: PeerIdentity) -> Bool
    func isListening(_ node: NodeID) -> Bool
}

/// Why the process must exit or restart.
package enum NodeEnding: Sendable {
    /// Move the data directory's contents to a subdirectory, and restart empty.
    case setAside(reason: String)
    /// Restart with a start number above the one that the peers have seen.
    case staleIncarnation(by: Incarnation)
    case refused(reason: String)
    case newerMetadata
}

/// An event to log for the operator.
package enum NodeNotice {
    case event(ShardEvent)
    case error(String)
    case founding([GroupDescriptor.Member])
    case joining([GroupDescriptor.Member])
    case joinRequest(NodeID, PeerAddress, PeerAdmission.Join)
    case unreadableReport(NodeID, DecodingFailure)
    /// A peer has reported its `cluster.failure_timeout` for the first time, or a new one.
    case failureTimeout(NodeID, Interval)
}
