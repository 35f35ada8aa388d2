package import LogStore
package import Primitives

/// Assigns the groups of a node to its shards.
///
/// Shard 0 is the *main shard*. If the node has *workers*, which are numbered from 1, the main shard hosts only the
/// metadata. Nothing on disk or in the metadata depends on the layout.
package struct ShardLayout: Hashable, Sendable {
    /// The maximum number of shards that can be configured.
    package static let limit = 64
    /// A ticket identifies a write to the node log. Its highest byte is the number of the shard that submitted it.
    private static let ticketShift: UInt64 = 56

    package let workers: Int

    /// - Parameter shards: the number of shards that host queues. A single one needs no worker.
    package init(shards: Int) {
        precondition((1...Self.limit).contains(shards))
        workers = shards > 1 ? shards : 0
    }

    /// Returns the number of the shard that hosts a group.
    ///
    /// Group numbers are indices of the metadata log, so an application's queues are often a fixed step apart.
    /// Fibonacci hashing spreads them evenly. Changing the hash requires a new `PeerLinkConfiguration.layout`.
    package func shard(of group: GroupID) -> Int {
        guard workers > 0, group != .topology else { return 0 }
        return 1 + Int((group.rawValue &* 0x9E37_79B9_7F4A_7C15).multipliedFullWidth(by: UInt64(workers)).high)
    }

    /// Returns the number of the shard that submitted the log write with this ticket.
    package static func shard(ofTicket ticket: UInt64) -> Int { Int(ticket >> ticketShift) }

    /// Splits log write completions by shard, keeping their order. The result is indexed by shard number.
    package static func divide(_ completions: [LogCompletion], workers: Int) -> [[LogCompletion]] {
        var parts = [[LogCompletion]](repeating: [], count: workers + 1)
        for completion in completions { parts[shard(ofTicket: completion.ticket)].append(completion) }
        return parts
    }

    static func firstTicket(of shard: Int) -> UInt64 { UInt64(shard) << ticketShift + 1 }
}
