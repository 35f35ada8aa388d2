package import LogStore
import PeerLink
package import Primitives

/// Sequences a node's inputs to its main shard, and the shard's output to the disk, the peers and the clients. The
/// server and the simulator both run it, in a ``NodeShell`` that does the I/O.
///
/// It is confined to the main event loop. All inputs of one loop iteration share a tick, at whose end the shard's
/// output is collected and performed. ``PeerDriver`` takes the inputs from the peer links.
package final class NodeDriver {
    private enum NextFlush {
        case unplanned, scheduled
        /// The loop is pausing after a very long tick. Completed disk I/O must not end the pause early.
        case afterBreak
    }

    package static let tickInterval = Interval.milliseconds(100)
    /// The maximum number of flush passes in a tick. Each pass handles the local work that the previous one caused.
    private static let passLimit = 4

    package let shard: Shard
    /// Set once, by the initializer.
    package private(set) var peers: PeerDriver!
    /// The receiver of the node's output and events. It must be set before `start`.
    package weak var delegate: (any NodeDelegate)?
    /// The interval at which the peers' log positions are saved; see `PeerLogPositions`.
    package var peerLogPositionsInterval = Interval.seconds(5)
    unowned let shell: any NodeShell

    private var nextFlush = NextFlush.unplanned
    private var isFlushing = false
    private var needsFlush = false
    private var timerDeadline = Instant.distantFuture
    /// The peers' log positions as last read from, or submitted to, the disk.
    private var savedPositions: [DirectoryID: ProcessLogPosition]
    private var nextSave = Instant.zero
    /// Whether the stamp shows a copy or a rollback, which the next start must still see.
    private var keepsStamp: Bool

    /// - Parameters:
    ///   - shard: a main shard whose workers have been started.
    ///   - mayHaveUnlistedPeers: see `NodeConfiguration`.
    package init(_ shard: Shard, directory: DirectoryInfo, mayHaveUnlistedPeers: Bool = false, shell: any NodeShell) {
        self.shard = shard
        self.shell = shell
        savedPositions = directory.peerLogPositions
        keepsStamp = directory.origin != .original
        shard.startHistories.restorePeerPositions(directory.peerLogPositions)
        shard.counts.start(directory)
        shard.verifier.start(directory)
        peers = PeerDriver(self, mayHaveUnlistedPeers: mayHaveUnlistedPeers)
    }

    /// Runs the first tick. The shell then calls `ticked` periodically.
    package func start(links: any PeerTransport) {
        peers.start(links)
        flush()
    }

    /// Runs the last tick. After a restart, the saved log positions may be the only evidence of a peer's rollback.
    package func stop() {
        flush()
        savePeerLogPositions()
        if let counts = shard.counts.stop() { shell.save(counts) { _ in } }
    }

    // MARK: Ticks

    /// Schedules a flush, which ends the tick, after the events that are already pending on the loop.
    package func setNeedsFlush() {
        needsFlush = true
        guard nextFlush == .unplanned, !isFlushing else { return }
        nextFlush = .scheduled
        shell.execute { [self] in
            nextFlush = .unplanned
            flush()
        }
    }

    package func flush() {
        isFlushing = true
        if nextFlush == .afterBreak { nextFlush = .unplanned }
        let began = shell.now
        if shard.counts.needsReview { reviewWitnesses() }
        for _ in 0..<Self.passLimit {
            needsFlush = false
            delegate?.flush()
            // Read the wall clock before the monotonic one, so a pause between them cannot push timestamps ahead.
            let wall = shell.wall
            let output = shard.flush(now: shell.now, wall: wall)
            shell.perform(output)
            peers.send(output)
            shard.workers.post(after: output)
            deliver(output)
            if !needsFlush { break }
        }
        peers.flush()
        delegate?.flushed()
        peers.noteBackedUpLinks()
        isFlushing = false
        peers.publishDigests()
        planNextTick(after: shell.now - began)
    }

    private func planNextTick(after length: Interval) {
        var deadline = shard.nextDeadline
        // The event loop reads no socket while a task is due, so a long tick is followed by a short break.
        if length > .milliseconds(20) && nextFlush == .unplanned {
            nextFlush = .afterBreak
            timerDeadline = .distantFuture
            deadline = shell.now + .milliseconds(2)
        } else if needsFlush || shard.hasPostponedWork {
            if length < .milliseconds(3) { setNeedsFlush() } else { deadline = shell.now + .microseconds(100) }
        }
        guard deadline < timerDeadline else { return }
        timerDeadline = deadline
        shell.setTimer(deadline)
    }

    package func timerFired() {
        timerDeadline = .distantFuture
        shard.tick(now: shell.now)
        flush()
    }

    package func ticked() {
        delegate?.observe(.tick(shell.now))
        if !shard.workers.isEmpty { shard.startHistories.noteDurable(frame: shell.lastFrame) }
        peers.ticked()
        if nextSave <= shell.now { savePeerLogPositions() }
        reviewWitnesses()
        setNeedsFlush()
    }

    /// Keeps up the witnesses for the next start: the machine's memory, and the counts that the peers store.
    private func reviewWitnesses() {
        if !shard.counts.isCurrent, shard.trust.state == .trusted, shard.readiness.hasCaughtUp { remember() }
        guard let counts = shard.at(shell.now).counts.review() else { return }
        shell.save(counts) { [self] isDurable in
            shard.at(shell.now).counts.saveEnded(counts, isDurable: isDurable)
            setNeedsFlush()
        }
    }

    /// Spares the next start the checks. That is safe only once the node has everything that its peers have reported.
    private func remember() {
        (shard.counts.isCurrent, keepsStamp) = (true, false)
        shell.remember(.current)
        shell.renewStamp()
    }

    private func savePeerLogPositions() {
        nextSave = shell.now + peerLogPositionsInterval
        peers.noteFrames()
        guard case let knownPositions = shard.rollbacks.peerLogPositions, knownPositions != savedPositions else {
            return
        }
        savedPositions = knownPositions
        // Renew the stamp, so that a backup restored over the existing files is detected by its outdated stamp.
        if !keepsStamp { shell.renewStamp() }
        shell.save(knownPositions)
    }

    // MARK: Output

    private func deliver(_ output: ShardOutput) {
        for event in output.events {
            shell.note(.event(event))
            if event == .segmentWanted { shell.lendSegment() }
            if event == .directoryVerified(by: .vouched) { remember() }
            if event == .rollbackProved {
                (shard.counts.isCurrent, keepsStamp) = (false, true)
                shell.remember(.rolledBack)
                shell.markRolledBack()
            }
            if let action = PeerAdmission.action(for: event) { peers.perform(action) }
        }
        delegate?.deliver(output)
    }

    package func handle(_ report: WorkerReport) {
        let effects = shard.at(shell.now).workers.handle(report, frame: shell.lastFrame)
        peers.send(effects.output)
        // Check for congested peer links now, so that the worker hears of them before it gets credit to send more.
        if !effects.output.payloads.isEmpty { peers.noteBackedUpLinks() }
        deliver(effects.output)
        for peer in effects.drained { delegate?.observe(.peerLinkDrained(peer)) }
        for (peer, reason) in effects.resets { peers.reset(peer, reason) }
        setNeedsFlush()
    }

    // MARK: The node log

    package func logCompleted(_ completions: [LogCompletion]) {
        shard.startHistories.noteDurable(frame: shell.lastFrame)
        shard.logCompleted(completions, now: shell.now)
        if nextFlush == .unplanned { flush() }
    }

    /// Tells compaction which entries are still needed.
    package func answerLiveness(of locations: [EntryLocation], _ answer: @escaping ([Bool]) -> Void) {
        // Flush first: a snapshot or truncation must be in the log before compaction drops the entries it replaces.
        flush()
        shard.workers.isLive(locations, answer: answer)
        if !shard.workers.isEmpty { setNeedsFlush() }
    }

    package func relocated(_ relocations: [Relocation]) {
        shard.at(shell.now).lifecycle.relocated(relocations)
        setNeedsFlush()
    }

    package func foundDamage(_ report: ScrubReport) {
        shard.at(shell.now).repair.scrubbed(report)
        setNeedsFlush()
    }

    package func logSpaceChanged(_ space: LogSpace) {
        delegate?.observe(.logSpaceChanged(space))
        setNeedsFlush()
    }

    /// During a disk alarm, the shards and the node log free as much disk space as they can.
    package func setDiskAlarm(_ isRaised: Bool) {
        shard.setDiskAlarm(isRaised, now: shell.now)
        shell.setDiskAlarm(isRaised)
        setNeedsFlush()
    }
}
