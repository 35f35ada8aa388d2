import LogStore
import MQTTHost
import PeerLink
import Primitives
import QueueHost
import Replication
import Topology

/// Unmounts, swaps and rolls back data directories. It affects only the damaged node, so that the others stay intact.
final class DirectoryFaults: SimulationComponent {
    /// An older copy of a node's disk, with an upper bound on its log position.
    struct OldCopy {
        var volume: Volume
        var mark: StartupLogPosition
    }

    unowned let simulation: Simulation
    private(set) var unmounted: [NodeID: Volume] = [:]
    var copies: [NodeID: OldCopy] = [:]
    /// The nodes that run on a rolled-back disk and have not been refused or admitted since.
    var undetectedRollbacks: Set<NodeID> = []
    var rolledBack: Set<DirectoryID> = []
    /// The node whose unmounted disk must return, because another node's disk was lost meanwhile.
    private var nodeAwaitingDiskReturn: NodeID?
    /// The only node that saw a restored directory's later writes, after the other nodes have continued without it.
    var strandedWitness: NodeID?

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// Whether no rollback is unresolved, and no unmounted disk must return.
    var isSettled: Bool { undetectedRollbacks.isEmpty && nodeAwaitingDiskReturn == nil && strandedWitness == nil }
    var volumes: [Volume] { unmounted.keys.sorted().compactMap { unmounted[$0] } }

    func forget(_ node: NodeID) {
        unmounted[node] = nil
        copies[node] = nil
    }

    func begin() {
        faults.every(plan.disks.away) { [unowned self] in
            if unmounted[faults.damagedNode] == nil { unmountDisk() } else { exchangeDisks(of: faults.damagedNode) }
        }
        faults.every(plan.disks.copies) { [unowned self] in
            if copies[faults.damagedNode] == nil { copyDisk(of: faults.damagedNode) } else { rollBack() }
        }
        faults.every(plan.disks.unwitnessedCopies) { [unowned self] in
            UnwitnessedRollback(simulation: simulation).begin()
        }
        if let pause = plan.disks.snapshots { SnapshotRestores(simulation: simulation, pause: pause).begin() }
        faults.every(plan.wrongNodeID) { [unowned self] in startWithWrongNodeID(anyNode) }
    }

    private var tracksDirectories: Bool { topology.hasReachedFloor }

    /// Sets a node's clock back for a while, like that of a replacement machine.
    func slowClock(of node: NodeID) {
        simulation.clocks.skew(node, to: random.next(below: WallClocks.slowness))
        scheduler.after(randomTime(.milliseconds(200), .seconds(20))) { [unowned self] in
            simulation.clocks.skew(node, to: WallClocks.slowness + random.next(below: 5_000))
        }
    }

    func replaceDisk(of node: NodeID) {
        simulation.crash(node, isPowerLoss: true)
        simulation.trace.note(node, "loses its disk", 0, 0)
        let directoryID = simulation.volume(of: node).directoryID
        simulation.discardDisk(of: node, for: Volume())
        forget(node)
        if let directoryID { simulation.raftChecker.recovery.lost(directoryID) }
        replaceUndetectedDisks()
        if plan.clocks.mayBeSlow && random.oneIn(2) { slowClock(of: node) }
        simulation.coverage.add(.diskLoss)
    }

    // MARK: Unmounted disks

    /// Unmounts the damaged node's disk, and starts the node on an empty one. Another node may pause meanwhile.
    private func unmountDisk() {
        let node = faults.damagedNode
        guard tracksDirectories, simulation.lostNode == nil, isSettled, simulation.volume(of: node).directoryID != nil,
            health.canSpare([node])
        else { return }
        if random.oneIn(2) { process(anyNode)?.pause(for: randomTime(.milliseconds(100), .seconds(2))) }
        simulation.crash(node, isPowerLoss: true)
        simulation.trace.note(node, "disk away", 0, 0)
        unmounted[node] = simulation.swapDisk(Volume(), on: node)
        if plan.clocks.mayBeSlow && random.oneIn(2) { slowClock(of: node) }
        simulation.coverage.add(.diskAway)
        simulation.start(node)
    }

    private func exchangeDisks(of node: NodeID) {
        guard let other = unmounted.removeValue(forKey: node) else { return }
        simulation.crash(node, isPowerLoss: true)
        simulation.trace.note(node, "disk back", 0, 0)
        unmounted[node] = simulation.swapDisk(other, on: node)
        simulation.coverage.add(.diskReturn)
        simulation.start(node)
    }

    /// Called when the metadata leader has replaced a node's data directory. If the old one is only unmounted, another
    /// node's disk may now be destroyed, so that the unmounted disk is needed for a majority and must return.
    func directoryReplaced(of node: NodeID) {
        guard plan.disks.losesAnother, hasFaults, now + .seconds(6) < simulation.end, isSettled,
            let old = unmounted[node], !old.wasDamaged
        else { return }
        scheduler.after(.zero) { [unowned self] in
            guard let directoryID = old.directoryID,
                let other = pick(nodes.filter { mayLose($0, node, on: directoryID) })
            else { return }
            simulation.crash(other, isPowerLoss: false)
            simulation.nodesKeptDown.insert(other)
            // Until all nodes have noticed the crash, a leader may still remove the unmounted member.
            simulation.wait(for: .seconds(1)) { [unowned self] in
                !processes.contains { $0.shard.isUp(other) }
            } then: { [unowned self] isNoticed in
                simulation.nodesKeptDown.remove(other)
                guard isNoticed, mayLose(other, node, on: directoryID) else { return }
                replaceDisk(of: other)
                faults.damagedNode = other
                nodeAwaitingDiskReturn = node
                // Every vote is needed now, and a crash during a snapshot transfer would suspend one.
                faults.pausedUntil = now + .seconds(4)
                simulation.coverage.add(.secondLoss)
                scheduler.after(randomTime(.milliseconds(10), .seconds(2))) { [unowned self] in returnNeededDisk() }
            }
        }
    }

    /// Whether the disk of `lost` may be destroyed while the directory `directoryID` of `node` is unmounted.
    private func mayLose(_ lost: NodeID, _ node: NodeID, on directoryID: DirectoryID) -> Bool {
        hasFaults && isSettled && lost != node && unmounted[node]?.directoryID == directoryID
            && isMajorityLeft(without: lost, node, on: directoryID)
    }

    /// Whether every group has a majority without the disk of `lost`, once `node` has mounted `directoryID` again.
    private func isMajorityLeft(without lost: NodeID, _ node: NodeID, on directoryID: DirectoryID) -> Bool {
        let remainingProcesses = processes.filter { $0.node != lost }
        return cluster.expectedGroups.allSatisfy { group in
            // The newest configuration may be truncated, so the previous one counts too. The lost node may also have
            // sent a membership change already.
            processes.flatMap { $0.configurations(of: group).suffix(2) }.allSatisfy { configuration in
                let voters = configuration.descriptor.members.filter { $0.role == .voter }
                guard voters.allSatisfy({ $0.node != node || $0.directoryID == directoryID }) else { return false }
                let count = voters.count { voter in
                    guard voter.node != node else { return true }
                    guard let shard = remainingProcesses.first(where: { $0.node == voter.node })?.shard(of: group),
                        voter.directoryID == shard.directoryID,
                        let state = shard.replicaState(of: group)
                    else { return false }
                    return state.mayVote && state.isLogVerified
                }
                return count > voters.count / 2
            }
        }
    }

    func returnNeededDisk() {
        guard let node = nodeAwaitingDiskReturn else { return }
        nodeAwaitingDiskReturn = nil
        exchangeDisks(of: node)
    }

    /// Mounts whichever of a node's two disks a leaderless group needs. Different groups may need different ones.
    func mountNeededDisks() {
        for _ in 1...4 {
            simulation.advance(to: now + .seconds(4))
            guard simulation.failure == nil, let node = unmounted.keys.sorted().first(where: isDiskNeeded) else {
                return
            }
            exchangeDisks(of: node)
        }
    }

    private func isDiskNeeded(of node: NodeID) -> Bool {
        guard let directoryID = unmounted[node]?.directoryID else { return false }
        return cluster.expectedGroups.contains { group in
            cluster.leader(of: group) == nil
                && processes.contains { process in
                    process.configurations(of: group).last?.descriptor.member(node)?.directoryID == directoryID
                }
        }
    }

    /// Restarts a node on its replacement directory after peers refused the old one permanently, as an operator would.
    func replaceRefused(_ process: SimulatedProcess) {
        let node = process.node
        simulation.raftChecker.membership.checkRetirement(of: process.shard.directoryID, at: node)
        simulation.crash(node, isPowerLoss: false)
        simulation.trace.note(node, "given up", 0, 0)
        simulation.coverage.add(.retiredDirectory)
        simulation.discardDisk(of: node, for: unmounted.removeValue(forKey: node) ?? Volume())
        restart(node)
    }

    // MARK: Older copies

    func copyDisk(of node: NodeID) { if let process = process(node) { copyDisk(of: process) } }

    func copyDisk(of process: SimulatedProcess) {
        let node = process.node
        guard tracksDirectories, !process.disk.isOff else { return }
        // One more log frame may be in flight, and end up in the copy.
        let mark = StartupLogPosition(incarnation: process.shard.incarnation, frame: process.lastFrame + 1)
        copies[node] = OldCopy(volume: simulation.volume(of: node).snapshot(&random), mark: mark)
    }

    /// Rolls a disk back to its older copy, and on five nodes sometimes a second one. The other nodes must be a
    /// majority with all entries, and must know of later writes to those disks.
    private func rollBack() {
        var rolledBackNodes = [faults.damagedNode]
        if simulation.size > 3 && random.oneIn(2),
            let other = pick(copies.keys.sorted().filter { $0 != faults.damagedNode })
        {
            rolledBackNodes.append(other)
        } else if simulation.size > 3, let other = pick(nodes.filter { $0 != faults.damagedNode }) {
            copyDisk(of: other)
        }
        guard simulation.lostNode == nil, isSettled, unmounted.isEmpty, health.missingVoter == nil,
            health.canSpare(rolledBackNodes),
            rolledBackNodes.allSatisfy({ wouldBeDetected($0, among: rolledBackNodes) })
        else { return }
        for node in rolledBackNodes {
            guard let copy = copies.removeValue(forKey: node) else { continue }
            simulation.crash(node, isPowerLoss: true)
            restore(copy.volume, on: node)
        }
        undetectedRollbacks = Set(rolledBackNodes)
        for node in rolledBackNodes { simulation.start(node) }
    }

    /// Replaces the disk of a stopped node with an older copy.
    func restore(_ copy: Volume, on node: NodeID) {
        simulation.trace.note(node, "put back", 0, 0)
        simulation.raftChecker.recovery.noteRollback(copy.directoryID)
        if let directoryID = copy.directoryID { rolledBack.insert(directoryID) }
        simulation.discardDisk(of: node, for: copy)
        simulation.coverage.add(.olderCopy)
    }

    /// Whether all other nodes would refuse the node if it started on its older copy.
    private func wouldBeDetected(_ node: NodeID, among rolledBackNodes: [NodeID]) -> Bool {
        guard let copy = copies[node], let directoryID = copy.volume.directoryID,
            directoryID == simulation.volume(of: node).directoryID
        else {
            copies[node] = nil
            return false
        }
        // While the node's clock is behind its last incarnation, the next start would reuse an incarnation.
        guard let next = simulation.incarnations.unused(for: node) else { return false }
        let identity = PeerIdentity(node: node, directoryID: directoryID, incarnation: next)
        return nodes.allSatisfy { other in
            guard !rolledBackNodes.contains(other) else { return true }
            process(other)?.driver.peers.noteFrames(of: identity)
            // The peer may restart before it meets the node, so its stored evidence must suffice too.
            var storedMarks = DirectoryHighWaterMarks()
            storedMarks.restore(PeerLogPositions.read(from: simulation.disk(of: other).durableCopy()))
            return storedMarks.hasRolledBack(identity, positionAtStartup: copy.mark)
                && process(other)?.shard.rollbacks.wouldDetectRollback(identity, finding: copy.mark) ?? false
        }
    }

    /// Replaces the rolled-back disks that no peer has refused yet. The evidence may be lost with a peer's disk.
    private func replaceUndetectedDisks() {
        while let node = undetectedRollbacks.min() {
            replaceDisk(of: node)
            restart(node)
        }
    }

    /// Restarts a node on an empty data directory after peers refused its rolled-back one, as `NextStart` does.
    func setAside(_ process: SimulatedProcess) {
        let node = process.node
        if strandedWitness == node {
            strandedWitness = nil
            simulation.coverage.add(.strandedWitness)
        } else if !rolledBack.contains(process.shard.directoryID) && !simulation.wasDamaged(node) {
            return fail("older copies", "\(node) has to set aside a directory that was never rolled back")
        }
        simulation.crash(node, isPowerLoss: false)
        simulation.trace.note(node, "sets aside", 0, 0)
        var next = Volume()
        next.minimumIncarnation = Incarnation(process.shard.incarnation.rawValue + 1)
        simulation.discardDisk(of: node, for: next)
        forget(node)
        simulation.raftChecker.recovery.lost(process.shard.directoryID)
        simulation.coverage.add(.setAside)
        restart(node)
    }

    func startAgain(_ process: SimulatedProcess, after knownIncarnation: Incarnation) {
        let node = process.node
        simulation.crash(node, isPowerLoss: false)
        let next = knownIncarnation.randomSuccessor(using: &random)
        simulation.setVolume(of: node) { $0.minimumIncarnation = next }
        simulation.coverage.add(.staleIncarnation)
        restart(node)
    }

    private func restart(_ node: NodeID) {
        scheduler.after(randomTime(.milliseconds(1), .milliseconds(50))) { [unowned self] in simulation.start(node) }
    }

    // MARK: Wrong node IDs

    /// Starts a process on its own disk under another node's ID, as if the configuration listed the nodes in another
    /// order. A server must refuse that before it sends anything.
    private func startWithWrongNodeID(_ node: NodeID) {
        guard let other = pick(nodes.filter { $0 != node }), let directoryID = simulation.volume(of: node).directoryID,
            tracksDirectories, simulation.raftChecker.hasVotedOrAcknowledged(directoryID),
            // A damaged disk may have lost its node ID, and then waits to learn it from its peers.
            !simulation.wasDamaged(node)
        else { return }
        simulation.crash(node, isPowerLoss: false)
        guard let (log, recovered, _) = simulation.openLog(node) else { return }
        let shard = Shard(
            node: other, peers: nodes.filter { $0 != other }, recovered: recovered, configuration: plan.shard,
            services: [QueueService.self, MQTTStoreService.self], seed: random.next(), now: now)
        // A rolled-back copy may predate the cluster's admission of the disk, and then has no owner.
        if shard.directories.localDirectoryOwner != node
            && (shard.directories.localDirectoryOwner != nil || !rolledBack.contains(directoryID))
        {
            let owner = shard.directories.localDirectoryOwner.map { "\($0)'s" } ?? "nobody's"
            fail("store owner", "\(node) may start as \(other): its disk is recorded as belonging to \(owner)")
        }
        log.close()
        simulation.coverage.add(.wrongNodeID)
    }
}
