import Primitives

/// Encodes and decodes the states of snapshots: small ones at once, large ones through `ShardOutput.snapshotWork`.
package final class SnapshotJobs {
    typealias Completion = (Replica, SnapshotWorkResult) -> Void

    private unowned let shard: ShardContext
    private var nextID: UInt64 = 1
    private var runningJobs: [UInt64: (group: GroupID, done: Completion)] = [:]

    init(_ shard: ShardContext) { self.shard = shard }

    /// Starts to encode or decode a snapshot. A small one is finished before this returns.
    func start(_ kind: SnapshotWork.Kind, size: Int, for replica: Replica, then done: @escaping Completion) {
        let work = SnapshotWork(id: nextID, kind: kind)
        guard size > shard.configuration.inlineStateLimit else { return done(replica, work.run()) }
        nextID += 1
        runningJobs[work.id] = (replica.group, done)
        shard.output.snapshotWork.append(work)
    }

    /// - Parameter done: gets nil if the state is too large.
    func encode(_ state: any GroupState, of replica: Replica, then done: @escaping (Replica, Bytes?) -> Void) {
        start(.encode(state), size: state.approximateSnapshotSize, for: replica) { replica, result in
            guard case .encoded(let bytes) = result.kind else { preconditionFailure("not the result of the work") }
            done(replica, bytes)
        }
    }

    package func finished(_ id: UInt64, _ result: SnapshotWorkResult) {
        guard let job = runningJobs.removeValue(forKey: id), let replica = shard.replicas[job.group] else { return }
        job.done(replica, result)
    }
}
