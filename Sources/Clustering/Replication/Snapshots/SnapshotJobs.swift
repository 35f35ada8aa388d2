package import Primitives

protocol SnapshotJobsHost: ShardContext {
    var snapshotTaker: SnapshotTaker { get }
    var snapshotSender: SnapshotSender { get }
    var snapshotReceiver: SnapshotReceiver { get }
}

/// Why a snapshot is being encoded or decoded.
enum SnapshotPurpose {
    /// The replica is taking its own snapshot at this index.
    case own(LogIndex)
    case offer(SnapshotID)
    /// A leader's snapshot that has arrived completely.
    case install(SnapshotID, from: NodeID, leaderTerm: Term)
}

/// Encodes and decodes the states of snapshots: small ones at once, large ones through `ShardOutput.snapshotWork`.
package final class SnapshotJobs {
    private unowned let shard: any SnapshotJobsHost
    private var nextID: UInt64 = 1
    private var runningJobs: [UInt64: (group: GroupID, job: SnapshotPurpose)] = [:]

    init(_ shard: any SnapshotJobsHost) { self.shard = shard }

    /// Starts to encode or decode a snapshot. A small one is finished before this returns.
    func start(_ kind: SnapshotWork.Kind, size: Int, for job: SnapshotPurpose, _ replica: Replica) {
        let work = SnapshotWork(id: nextID, kind: kind)
        guard size > shard.configuration.inlineStateLimit else { return deliver(job, work.run(), replica) }
        nextID += 1
        runningJobs[work.id] = (replica.group, job)
        shard.output.snapshotWork.append(work)
    }

    package func finished(_ id: UInt64, _ result: SnapshotWorkResult, now: Instant) {
        shard.now = now
        guard let (group, job) = runningJobs.removeValue(forKey: id), let replica = shard.replicas[group] else {
            return
        }
        deliver(job, result, replica)
    }

    private func deliver(_ job: SnapshotPurpose, _ result: SnapshotWorkResult, _ replica: Replica) {
        switch (job, result.kind) {
        case (.own(let index), .encoded(let state)): shard.snapshotTaker.stateEncoded(replica, at: index, state)
        case (.offer(let snapshotID), .encoded(let state)):
            shard.snapshotSender.stateEncoded(replica, snapshotID, state)
        case (.install(let snapshotID, let node, let term), .decoded(let state)):
            shard.snapshotReceiver.prepareToInstall(state, snapshotID, replica, from: node, leaderTerm: term)
        case (.install(let snapshotID, let node, _), .unreadable(let reason)):
            shard.snapshotReceiver.refuse(snapshotID, replica, from: node, reason: reason)
        default: preconditionFailure("not the result of the work")
        }
    }
}
