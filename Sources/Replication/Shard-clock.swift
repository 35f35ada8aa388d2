package import Primitives

// The time of entries: that of most nodes' clocks, and for each group never before its newest entry.
extension Shard {
    /// How long the commands of a group wait for the clocks of a majority when its leader has started.
    private static let clockPatience = Interval.seconds(1)

    /// Leader only: the present, in the time of the group's entries. Never before the newest, which an earlier leader
    /// may have made whose clock was ahead.
    func time(of replica: Replica) -> WallTime {
        let present = replica.groupTime[now]
        return knowsTime(replica) ? max(clock[now], present) : present
    }

    private func patienceEnd(of replica: Replica) -> Instant {
        (replica.leadership?.since ?? .zero) + Shard.clockPatience
    }

    private func knowsTime(_ replica: Replica) -> Bool {
        if clock.isKnown || now >= patienceEnd(of: replica) { return true }
        // Nobody is there to wait for: the others were lost for good, or all that is led here is this node's alone.
        return !peerNodes.contains { peer in peers[peer].map { $0.isLinked || $0.isUp } ?? false }
    }

    /// Whether the group's commands can be given a time; if not, they go on as soon as they can.
    func awaitsTime(_ replica: Replica) -> Bool {
        guard !knowsTime(replica) else { return false }
        agenda.clockAwaitedUntil = min(agenda.clockAwaitedUntil, patienceEnd(of: replica))
        return true
    }

    /// A peer's heartbeat says what its clock says; nil when it is of an older version.
    package func received(_ wall: WallTime?, sequence: UInt64, from node: NodeID, now: Instant) {
        self.now = now
        guard peers[node] != nil else { return }
        let wasKnown = clock.isKnown
        clock.note(wall, of: node, sequence: sequence, at: now)
        if !wasKnown && clock.isKnown { proposeWaiting() }
    }

    func runClock() {
        if agenda.clockAwaitedUntil <= now { proposeWaiting() }
    }

    /// Those that still have to wait say so again.
    private func proposeWaiting() {
        agenda.clockAwaitedUntil = .distantFuture
        for replica in allReplicas where replica.hasPending { enqueue(replica) }
    }

    /// Whether some group's entries have the time of this node's clock alone, as no majority was heard.
    package var goesByOwnClock: Bool {
        !clock.isKnown && allReplicas.contains { $0.isLeader && knowsTime($0) }
    }

    /// Milliseconds that this node's clock is ahead of most nodes' clocks; negative when it is behind.
    package var clockError: Int64 { clock.error }
}
