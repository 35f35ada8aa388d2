import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import QueueHost
import Replication
import StreamLog

/// Asks a node which records its replicas of some streams or message histories hold.
struct StreamHoldingsRequest: NodeRequest {
    static let name = "stream-holdings"

    struct Part: Codable, Sendable {
        var group: UInt64
        var node: UInt16
        /// See `StreamHoldings`. A replica that has nothing yet has an empty range.
        var offsets: Range<UInt64>
        var lacking: [Range<UInt64>]
        /// The voters in the replica's newest configuration.
        var voters: [UInt16]

        /// The offsets that this replica need not fetch: those that it has, and the removed ones before them.
        var covered: OffsetRanges { OffsetRanges([0..<offsets.upperBound]).subtracting(OffsetRanges(lacking)) }
    }

    var groups: [UInt64]
    var visitsManyQueues: Bool { groups.count >= ScanLanes.minQueueCount }

    /// Returns one part for each requested group that has a replica on this node.
    func answer(_ view: NodeView) async throws -> [Part] {
        try await view.mapInTimeSlices(groups) { number, broker -> Part? in
            let group = GroupID(number)
            let (holdings, configuration) = broker.withShard(of: group) {
                ($0.queues.streamHoldings(of: group), $0.configurations(of: group).last)
            }
            guard let members = configuration?.descriptor.members else { return nil }
            return Part(
                group: number, node: broker.nodeID.rawValue, offsets: holdings?.offsets ?? 0..<0,
                lacking: holdings?.lacking.ranges ?? [],
                voters: members.filter { $0.role == .voter }.map(\.node.rawValue))
        }.compactMap(\.self)
    }
}

extension [StreamHoldingsRequest.Part] {
    /// The records that some of these replicas have lost, and that none of them has.
    var lost: OffsetRanges { reduce(OffsetRanges(flatMap(\.lacking))) { $0.subtracting($1.covered) } }
}

extension NodeView {
    /// Asks all nodes about streams or message histories, unless `groups` is empty.
    func streamHoldings(of groups: [GroupID]) async throws -> [GroupID: [StreamHoldingsRequest.Part]] {
        guard !groups.isEmpty else { return [:] }
        let parts = try await askAllNodes(StreamHoldingsRequest(groups: groups.map(\.rawValue))).joined()
        return Dictionary(grouping: parts) { GroupID($0.group) }
    }
}
