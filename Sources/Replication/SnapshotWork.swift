package import Primitives

/// A state to encode or decode that is too large for the shard's loop: a loop must not stand still for a snapshot.
package struct SnapshotWork: Sendable {
    enum Kind: Sendable {
        case encode(any GroupState)
        case decode(Bytes, as: any GroupState.Type, at: LogIndex)
    }

    /// Names the work in `Shard.snapshotWorked`.
    package let id: UInt64
    let kind: Kind

    /// Does the work, on any thread; some milliseconds a MiB.
    package func run() -> SnapshotWorkResult {
        switch kind {
        case .encode(let state): return SnapshotWorkResult(kind: .encoded(state.compressed()))
        case .decode(let bytes, let type, let index):
            do {
                let state = try type.init(decompressing: bytes, at: index)
                return SnapshotWorkResult(kind: .decoded(state))
            } catch {
                return SnapshotWorkResult(kind: .unreadable("\(error)"))
            }
        }
    }
}

/// What became of a piece of work; for `Shard.snapshotWorked`.
package struct SnapshotWorkResult: Sendable {
    enum Kind: Sendable {
        /// Nil when the state is too large.
        case encoded(Bytes?)
        case decoded(any GroupState)
        case unreadable(String)
    }

    let kind: Kind
}

/// What a state is being encoded or decoded for.
enum SnapshotPurpose {
    /// This replica's own snapshot at an index.
    case own(LogIndex)
    case offer(SnapshotName)
    /// A leader's snapshot, all of which is here.
    case install(SnapshotName, from: NodeID, leaderTerm: Term)
}

/// The work that was handed out and has not come back.
struct SnapshotJobs {
    var nextID: UInt64 = 1
    var open: [UInt64: (group: GroupID, purpose: SnapshotPurpose)] = [:]
}

extension Shard {
    /// Does the work here when it is small, and hands it out when it is not.
    func work(_ kind: SnapshotWork.Kind, size: Int, for purpose: SnapshotPurpose, _ replica: Replica) {
        let work = SnapshotWork(id: snapshotJobs.nextID, kind: kind)
        guard size > configuration.inlineStateLimit else { return finish(purpose, work.run(), replica) }
        snapshotJobs.nextID += 1
        snapshotJobs.open[work.id] = (replica.group, purpose)
        output.snapshotWork.append(work)
    }

    /// A piece of `ShardOutput.snapshotWork` was done.
    package func snapshotWorked(_ id: UInt64, _ result: SnapshotWorkResult, now: Instant) {
        self.now = now
        guard let (group, purpose) = snapshotJobs.open.removeValue(forKey: id), let replica = replicas[group] else {
            return
        }
        finish(purpose, result, replica)
    }

    private func finish(_ purpose: SnapshotPurpose, _ result: SnapshotWorkResult, _ replica: Replica) {
        switch (purpose, result.kind) {
        case (.own(let index), .encoded(let state)): ownSnapshotEncoded(replica, at: index, state)
        case (.offer(let name), .encoded(let state)): offerEncoded(replica, name, state)
        case (.install(let name, let node, let term), .decoded(let state)):
            install(state, name, replica, from: node, leaderTerm: term)
        case (.install(let name, let node, _), .unreadable(let reason)):
            guard replica.incomingSnapshot?.name == name, replica.incomingSnapshot?.isDecoding ?? false else { return }
            output.events.append(.snapshotRefused(replica.group, from: node, reason))
            dropIncomingSnapshot(replica)
        default: preconditionFailure("not the result of the work")
        }
    }
}
