import Primitives
import Raft
import Replication
import Topology

/// Checks that a shard reports no failure that the injected faults do not explain, and traces its other events.
final class ShardEventCheck: RaftCheck {
    func observe(_ event: ShardEvent, _ process: SimulatedProcess) {
        switch event {
        case .becameLeader(let group, let term, _): checker.electionSafety.becameLeader(process, group, term)
        // A damaged disk may have lost entries that it had acknowledged.
        case .violation(_, .forgotAcknowledged(let node, _)) where simulation.wasDamaged(node): break
        case .violation(let group, let violation): fail("Raft core", "\(process.node) in \(group): \(violation)")
        case .malformedMessage(let from, let reason):
            fail("peer protocol", "\(process.node) received a malformed message from \(from): \(reason)")
        case .readFailed(let group, let reason):
            if !simulation.wasDamaged(process.node) { fail("log store", "\(process.node) in \(group): \(reason)") }
        case .entryDamaged(let group, let index, _):
            simulation.trace.log("\(process.node) found \(index) of \(group) damaged")
            simulation.coverage.add(.damagedEntry)
            if checker.elections.leaderTerms[group]?.process === process { simulation.coverage.add(.damagedLeader) }
            if !simulation.wasDamaged(process.node) {
                fail("log store", "\(process.node): damaged \(index) of \(group)")
            }
        case .entryRepaired(let group, let index):
            simulation.trace.log("\(process.node) repaired \(index) of \(group)")
            simulation.totals.repairs += 1
            simulation.coverage.add(.repairedEntry)
        case .foreignDirectory(let node, let directoryID):
            // A replaced data directory may still have a peer link, and be reinstated in the same tick.
            let directoryHistory = process.shard.topology.dataDirectories(of: node)
            if directoryHistory.last?.directoryID == directoryID
                && directoryHistory.count(where: { $0.directoryID == directoryID }) == 1
            {
                fail("formation", "\(process.node) does not recognize the data directory of \(node)")
            }
        case .directoryReplaced(let node, let directoryID):
            simulation.trace.log("\(process.node) knows \(node) with \(directoryID)")
        case .wentBack(let node, let directoryID):
            simulation.trace.log("\(process.node) detects that \(node) lost writes on \(directoryID)")
        case .awaitsSurvivors(let nodes):
            simulation.coverage.add(.awaitedSurvivors)
            simulation.trace.log("\(process.node) waits for \(nodes)")
        case .membersChanged(let group, let index):
            checker.elections.leaderTerms[group]?.movedAt = now
            let members = process.configurations(of: group).last?.descriptor.members ?? []
            let names = members.map { "\($0.node)/\($0.directoryID) \($0.role)" }.joined(separator: ", ")
            simulation.trace.log("\(process.node) has new members of \(group) from \(index) on: \(names)")
        case .rejoined(let queues, let time):
            simulation.coverage.add(.rejoin)
            simulation.trace.log("\(process.node) has caught up on \(queues) queues after \(time)")
        case .snapshotRefused(let group, let from, let reason):
            fail("snapshot", "\(process.node) in \(group) got from \(from): \(reason)")
        case .snapshotTooLarge(let group): fail("snapshot", "\(process.node): the state of \(group) is too large")
        case .snapshotUnreadable(let group, let reason): fail("snapshot", "\(process.node) in \(group): \(reason)")
        case .machineReport(let group, let text, _): simulation.trace.log("\(process.node), \(group): \(text)")
        case .snapshotTaken(let group, let index):
            simulation.totals.snapshotsTaken += 1
            simulation.streams?.checker.snapshotDurable(group, at: index, of: process, isInstalled: false)
        case .snapshotInstalled(let group, let index, _):
            simulation.streams?.checker.snapshotDurable(group, at: index, of: process, isInstalled: true)
            simulation.totals.snapshotsInstalled += 1
            if process.configurations(of: group).first?.index ?? .zero > .zero {
                simulation.coverage.add(.installedConfiguration)
            }
        case .recordDamaged(let record): simulation.trace.log("\(process.node) writes \(record) again")
        case .historiesDiverged(let node):
            guard plan.disks.unwitnessedCopies == nil || directories.rolledBack.isEmpty else { break }
            fail("older copies", "\(process.node) and \(node) diverge, although no witness was absent")
        case .orphanRemoved(let group, _): simulation.trace.log("\(process.node) removes the orphan \(group)")
        case .directoryVerified(let evidence):
            cluster.operatorChecks.verifiedAt[process.node] = now
            if evidence == .witnessed { simulation.coverage.add(.witnessedReboot) }
        case .epochEntered, .rollbackProved, .leftOutOfEpoch, .segmentWanted, .healing, .historyAbandoned: break
        case .steppedDown, .replicaCreated, .replicaRemoved, .featureLevelRaised, .staleIncarnation: break
        }
    }
}
