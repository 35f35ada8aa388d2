import LogStore
package import Primitives
import Raft
import Topology

/// Counts the seconds in which this node works, and stores the peers' counts, so that nodes can witness each other
/// after a reboot; see <doc:Witnesses>. It runs on the main shard.
package final class CountExchange {
    private static let interval = Interval.seconds(1)

    private unowned let shard: Shard
    /// The counts in memory, which are ahead of the disk's until the next save. Nil until the driver starts.
    private var counts: StoredCounts?
    /// The counts that the start found. They do not change while the node waits; nil if they say nothing.
    private var found: StoredCounts?
    /// The result of this process's last successful save. Only its count is sent, so no peer is ever ahead of the disk.
    private var saved: StoredCounts?
    /// The peers' counts as found at the start, or as last submitted to the disk, whether or not that succeeded.
    private var storedPeers: [NodeID: StoredCounts.Peer] = [:]
    private var isSaving = false
    /// When to repeat a save that has failed; nil if the last one succeeded.
    private var retryAt: Instant?
    private var countedAt = Instant.zero
    private var nextCount = Instant.zero
    /// The last reports on the current peer links.
    private var received: [NodeID: CountReport] = [:]
    private var sent: [NodeID: CountReport] = [:]
    /// For each waiting peer, when to check next whether its groups work without it.
    private var nextMajorityCheck: [NodeID: Instant] = [:]
    /// Whether the log is known to have all that the node has ever acknowledged, so that the machine remembers it. A
    /// verified node first has to catch up, because a restart would make it forget the peers' `ReportedLogEnds`.
    var isCurrent = false
    private var hasStopped = false
    private var hasExchanged = false
    /// Whether `review` should run before the next regular tick, because some node's start waits for it.
    private(set) var needsReview = false

    init(_ shard: Shard) { self.shard = shard }

    func start(_ directory: DirectoryInfo) {
        counts = directory.counts ?? StoredCounts(directoryID: shard.directoryID)
        (found, storedPeers) = (directory.counts, directory.counts?.peers ?? [:])
        if shard.startHistories.hasStaleCount { skipWindow() }
        isCurrent = directory.memory == .current && directory.origin == .original
    }

    /// Ends the testimony of all peers that do not hear the next count, because the last one has stood still.
    private func skipWindow() {
        found = nil
        if counts?.own != 0 { counts?.advance(toAtLeast: firstCount, keepsWitnesses: false) }
    }

    /// Each start counts in a range of its own, which follows from the clock. Otherwise a restored directory would
    /// repeat a count that an absent peer has stored, and gain it as a witness.
    private var firstCount: UInt64 { shard.planted(.countRepeated) ? 0 : UInt64(shard.incarnation.rawValue) << 20 }

    /// Counts on disk or from a peer show the feature level before the metadata has been replayed.
    private var isEnabled: Bool { counts?.own ?? 0 > 0 || !received.isEmpty || shard.topology.isEnabled(.witnesses) }

    // MARK: Evidence for this start

    /// The connected peers that have stored one of the last counts before this start, and no later one.
    var witnesses: [NodeID] {
        received.filter { _, report in
            let isRecent = found?.recent.contains(report.stored) ?? false
            return report.flags.contains(.mayWitness)
                && (isRecent || shard.planted(.oldCountTrusted) && report.stored > 0)
        }.keys.sorted()
    }

    /// Whether a peer has stored a later count than this start found, which proves that the directory was restored.
    var isBehindPeer: Bool {
        guard let found, found.own > 0, !found.mayBeBehind else { return false }
        return received.values.contains { $0.stored > found.own }
    }

    /// Sets of peers in which, as one of them reports, each of this node's groups has a working majority.
    var majoritiesWithoutThisNode: [[NodeID]] { received.filter { !$1.majority.isEmpty }.map { [$0] + $1.majority } }

    /// The connected peers that wait for their directories to be verified.
    package var waitingPeers: [NodeID] { received.filter { $1.flags.contains(.isWaiting) }.keys.sorted() }

    private func isTrusted(_ peer: NodeID) -> Bool { received[peer]?.flags.contains(.isTrusted) ?? false }

    /// Whether this node and a reachable peer could not witness each other yet, so that a reboot might make one wait.
    var awaitsExchange: Bool { counts != nil && !hasExchanged }

    // MARK: Messages

    func peerLinkChanged(_ peer: NodeID) { (received[peer], sent[peer], nextMajorityCheck[peer]) = (nil, nil, nil) }

    func peerAdmitted(_ peer: NodeID) { if sent[peer] == nil { needsReview = true } }

    func receive(counts content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let report = try CountReport(decoding: content)
        guard shard.isLinked(peer), let directoryID = shard.peers[peer]?.directoryID else { return }
        let known = count(of: peer, in: counts?.peers ?? [:])
        if report.count > known {
            counts?.peers[peer] = StoredCounts.Peer(directoryID: directoryID, count: report.count)
        }
        let previous = received.updateValue(report, forKey: peer)
        if !hasExchanged || previous?.flags != report.flags || report.count > known + 1 { needsReview = true }
        shard.balancer.set(peer, isDraining: report.flags.contains(.isStopping))
        shard.verifier.review()
    }

    private func count(of peer: NodeID, in stored: [NodeID: StoredCounts.Peer]) -> UInt64 {
        stored[peer].flatMap { $0.directoryID == shard.peers[peer]?.directoryID ? $0.count : nil } ?? 0
    }

    private func sendReports() {
        var flags: CountReport.Flags = shard.balancer.isDraining ? .isStopping : []
        if shard.trust.state == .trusted && isCurrent { flags.insert(.isTrusted) }
        if shard.trust.awaitsVerification { flags.insert(.isWaiting) }
        if shard.trust.mayWitness { flags.insert(.mayWitness) }
        if retryAt != nil { flags.insert(.cannotSave) }
        for peer in shard.peerNodes where shard.peers.hasAdmitted(peer) {
            guard shard.peers[peer]?.featureLevel ?? .first >= ClusterFeature.witnesses.level else { continue }
            // A directory that may be an old copy must not gain a witness, but it keeps those that it has.
            let own = shard.trust.state == .trusted ? saved?.own ?? 0 : 0
            let isWitness = saved?.recent.contains(received[peer]?.stored ?? 0) ?? false
            let report = CountReport(
                flags: flags, count: isCurrent || isWitness ? own : 0,
                stored: count(of: peer, in: storedPeers), majority: sufficientNodes(without: peer))
            guard sent.updateValue(report, forKey: peer) != report else { continue }
            shard.peers.send(.counts, group: .topology, to: peer) { report.encode(into: &$0) }
        }
    }

    /// The check visits every replica, so it runs only for a peer that has waited for a second.
    private func sufficientNodes(without peer: NodeID) -> [NodeID] {
        guard shard.trust.state == .trusted, received[peer]?.flags.contains(.isWaiting) ?? false else { return [] }
        let due = nextMajorityCheck[peer] ?? shard.now + Self.interval
        nextMajorityCheck[peer] = due > shard.now ? due : shard.now + Self.interval
        guard due <= shard.now else { return sent[peer]?.majority ?? [] }
        guard shard.rollbacks.canReplace(peer) || shard.planted(.neededNodeSpared) else { return [] }
        return shard.peerNodes.filter { $0 != peer && shard.reaches($0) && shard.peers.hasAdmitted($0) }
    }

    // MARK: Counting

    /// Advances the count if it is due, and sends the reports that have changed.
    ///
    /// - Returns: the counts to write to the disk, after which `saveEnded` must be called.
    func review() -> StoredCounts? {
        needsReview = false
        if !hasExchanged && shard.isMetadataCurrent { hasExchanged = !isEnabled || isCurrent && canWitnessEachOther }
        guard isEnabled, !hasStopped else { return nil }
        sendReports()
        if shard.trust.state == .trusted { advanceIfDue() }
        guard let counts, counts.own > 0, counts != saved, !isSaving, retryAt ?? shard.now <= shard.now,
            saved != nil || shard.trust.state == .trusted || counts.peers != storedPeers
        else { return nil }
        return nextSave()
    }

    private func advanceIfDue() {
        guard let own = counts?.own else { return }
        // Counting begins once the node can gain witnesses. They can be ahead of a restored directory.
        let least = isCurrent ? received.values.reduce(1) { max($0, $1.stored) } : 0
        if own < least {
            counts?.advance(toAtLeast: max(firstCount, least + 1))
        } else if own == saved?.own, nextCount <= shard.now, isWorking(at: own) {
            counts?.advance(toAtLeast: firstCount)
            (countedAt, nextCount) = (shard.now, max(nextCount + Self.interval, shard.now + Self.interval * 9 / 10))
        }
    }

    /// Whether the node works in a majority. Answers show that, because a failure detector may take long to notice a
    /// dead peer. Entries count too, because a queue's replicas need not be voters of the metadata.
    private func isWorking(at count: UInt64) -> Bool {
        shard.startHistories.lastAppendAt > countedAt
            || !received.isEmpty && isMajority(withThisNode: true) { $0.stored >= count }
    }

    private func isMajority(withThisNode: Bool, _ isCounted: (CountReport) -> Bool) -> Bool {
        guard let configuration = shard.replicas[.topology]?.raft.configuration else { return false }
        let working = configuration.voters.count { voter in
            guard voter != shard.node else { return withThisNode }
            return shard.reaches(voter) && isTrusted(voter) && received[voter].map(isCounted) ?? false
        }
        return working >= configuration.quorum
    }

    private var canWitnessEachOther: Bool {
        guard retryAt == nil else { return true }
        guard let saved else { return false }
        return shard.peerNodes.filter { shard.reaches($0) && shard.peers.hasAdmitted($0) }.allSatisfy { peer in
            guard let report = received[peer] else { return false }
            let stored = count(of: peer, in: saved.peers)
            return !isTrusted(peer) || report.flags.contains(.cannotSave)
                || saved.recent.contains(report.stored) && stored > 0
                    && (stored..<stored + UInt64(StoredCounts.window)).contains(report.count)
        }
    }

    private func nextSave() -> StoredCounts? {
        // Repeat a failed save in the same slot, so that the other one stays intact.
        if retryAt == nil { counts?.sequence += 1 }
        for peer in storedPeers.keys where shard.topology.isForgotten(peer) { counts?.peers[peer] = nil }
        isSaving = true
        return counts
    }

    func saveEnded(_ submitted: StoredCounts, isDurable: Bool) {
        if isDurable {
            saved = submitted
            shard.startHistories.hasStaleCount = false
        } else if shard.trust.state == .trusted && !shard.startHistories.hasStaleCount {
            skipWindow()
            shard.startHistories.hasStaleCount = true
        }
        (storedPeers, isSaving, retryAt) = (submitted.peers, false, isDurable ? nil : shard.now + Self.interval)
        needsReview = !hasExchanged
        if !hasStopped { sendReports() }
    }

    // MARK: Stopping

    /// Tells the peers at once, because they may be stopping at the same moment.
    func drainBegan() { needsReview = true }

    /// Returns the last counts to write. If a majority goes on, this node forgets its connected peers' counts: they
    /// could be restored from a snapshot that is taken in the next seconds, as maintenance invites.
    func stop() -> StoredCounts? {
        hasStopped = true
        if isMajority(withThisNode: false, { !$0.flags.contains(.isStopping) }), !shard.planted(.stoppedNodeWitnesses) {
            for peer in received.keys { counts?.peers[peer] = nil }
        }
        return counts?.own ?? 0 > 0 && counts?.peers != saved?.peers ? nextSave() : nil
    }
}
