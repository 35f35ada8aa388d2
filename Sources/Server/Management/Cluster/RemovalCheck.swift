import Gateway
import GatewayHost
import Hummingbird
import NodeTypes
import Primitives
import QueueHost
import StreamLog
import Topology

/// Refuses to remove replicas of a stream or message history while the remaining members lack records that the leaving
/// ones may have.
///
/// This check finds only known damage, and gives the operator an early error. Safety comes from the stream's leader,
/// which releases a leaving member only after it has verified its own files.
struct RemovalCheck {
    struct Removal: Sendable {
        let record: QueueRecord
        let members: [NodeID]

        var leaving: [NodeID] { record.replicas.map(\.node).filter { !members.contains($0) } }
    }

    let view: NodeView
    let isForced: Bool

    /// Returns the forced removals that must not wait for their leaving members. Pass them to `release` once the
    /// members have been changed.
    ///
    /// - Throws: 409 for a removal that could lose records and is not forced.
    func check(_ removals: [Removal]) async throws -> [Removal] {
        let streams = try await view.mapInTimeSlices(removals.filter { !$0.leaving.isEmpty }) { removal, broker in
            StreamSettings(of: removal.record, in: broker.topology).role == .formerHistory ? nil : removal
        }.compactMap { (removal: Removal?) in removal }
        let holdings = try await view.streamHoldings(of: streams.map(\.record.group))
        var forcedRemovals: [Removal] = []
        for removal in streams {
            let parts = holdings[removal.record.group] ?? []
            let remainingHoldings = parts.filter { removal.members.contains(NodeID($0.node)) }
            let isLeavingMemberSilent = !removal.leaving.allSatisfy { node in
                parts.contains { $0.node == node.rawValue }
            }
            let offsetsAtRisk =
                isLeavingMemberSilent ? remainingHoldings.lost : remainingHoldings.lost.subtracting(parts.lost)
            guard !offsetsAtRisk.isEmpty else { continue }
            guard isForced else { throw try await refusal(of: removal, offsetsAtRisk) }
            // A group that needs its leaving members for a quorum would never serve again without them.
            let hasMajority = remainingHoldings.allSatisfy { part in
                part.voters.count { removal.members.contains(NodeID($0)) } >= majority(of: part.voters.count)
            }
            if isLeavingMemberSilent && hasMajority { forcedRemovals.append(removal) }
        }
        return forcedRemovals
    }

    private func refusal(of removal: Removal, _ offsets: OffsetRanges) async throws -> HTTPError {
        let names = try await view.read { broker in removal.leaving.map { Nodes.name(of: $0, in: broker.topology) } }
        return HTTPError(
            .conflict,
            message: "the other replicas of \(TopologyResource.queue(removal.record.name, vhost: removal.record.vhost))"
                + " lack offsets \(offsets), which \(names.joined(separator: " or ")) may have; let them fetch the "
                + "messages from there first, or force the removal and lose the messages")
    }

    /// Records that the leaving members have left, so that no replica waits for their records any more.
    func release(_ removals: [Removal]) async throws {
        for removal in removals {
            let record = try await view.read { $0.topology.queue(group: removal.record.group) }
            guard let record, record.members == removal.members,
                record.replicas.allSatisfy({ removal.record.replica(on: $0.node) != nil || !$0.isLeaving })
            else { continue }
            let (id, revision) = (record.id, record.membershipRevision)
            try await view.propose { _ in .releaseLeavingMembers(id, revision: revision) }.check()
        }
    }
}
