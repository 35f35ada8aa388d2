import Primitives
import Replication

/// The procedures that a run's operator follows. The procedures that lose committed entries need separate runs, because
/// some workloads cannot withdraw their confirms.
enum OperatorRole {
    /// Replacing a disk, moving a directory, `rebalance` during an alarm, and `forget`.
    case membership
    /// `recover --older-copy` on all nodes.
    case olderCopies
    /// `recover --lost` on the survivors.
    case lostMajority

    init(seed: UInt64) { self = seed % 4 == 0 ? .olderCopies : seed % 4 == 1 ? .lostMajority : .membership }
}

extension PlantedBug {
    var operatorRole: OperatorRole? {
        switch self {
        case .learnerLogIgnored, .queueIdsReused: .olderCopies
        case .emptyReplicaCounted, .alarmedNodeChosen, .alarmsKeptOnMainLoop: .membership
        default: nil
        }
    }
}

extension FaultPlan {
    /// Turns off the faults of disks and membership, which would interfere with the operator. Other faults continue.
    mutating func prepare(for role: OperatorRole, _ options: SimulationOptions) {
        (damage, misdirection, diskLoss, disks) = (nil, 0, nil, DiskFaults())
        (move, memberRemoval, readmission, maintenance, wrongNodeID) = (nil, nil, nil, nil, nil)
        (layout.joiners, layout.longAbsence, shard.healing.after) = (0, nil, nil)
        guard role != .membership else {
            shard.verifiesEveryStart = options.seed % 5 == 0
            return
        }
        disks = role == .olderCopies ? DiskFaults(areAllRestored: true) : DiskFaults(majority: .seconds(4))
        (freshQueues, leasedQueues, policies, hasPair, hasMoves) = (nil, nil, nil, false, false)
        (largestPadding, load.idleQueues, clocks) = (256, 0, ClockFaults())
    }
}
