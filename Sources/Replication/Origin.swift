import LogStore
import Primitives

/// What this start found in its data directory, and what follows from that.
struct Origin {
    /// False when this store lost records: then a group that it does not know may be one that it forgot.
    let mayVote: Bool
    /// Groups that this store once held and that a committed command removed; replaying their creation changes nothing.
    let removedGroups: Set<GroupID>
    /// Recovered groups whose record of creation is damaged; the topology says again who their members are.
    var undescribed: [GroupID: RecoveredGroup] = [:]
    /// Recovered groups of a kind that is not registered. Their logs are kept in `undescribed`, and never opened.
    var unknownGroups: [UnknownGroupKind] = []
    var recovery: RecoveryLedger
    /// See `Shard.holdBack`.
    var isHeldBack = false
    /// See `Shard.startsOnAcceptedCopy`.
    var isOnAcceptedCopy = false

    init(_ recovered: RecoveredStore, now: Instant) {
        mayVote = recovered.mayVote
        removedGroups = Set(recovered.removedGroups)
        recovery = RecoveryLedger(recovered.groups.filter { !$0.isVolatile }, start: now)
    }
}

extension Shard {
    /// What this start read for each group.
    package var recovery: RecoveryLedger { origin.recovery }
    /// The groups in the data directory that this shard cannot host. A node with such groups must not start.
    package var unknownGroups: [UnknownGroupKind] { origin.unknownGroups }
    /// See `holdBack`.
    package var isHeldBack: Bool { origin.isHeldBack }
    var mayVote: Bool { origin.mayVote }
}
