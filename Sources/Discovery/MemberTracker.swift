package import PeerLink

/// Keeps the record of a running node up to date, and notices members that replication cannot find.
package struct MemberTracker: Sendable {
    /// The number of consecutive rounds in which a member that has moved must be unreachable.
    package static let roundLimit = 4

    /// What this node answers.
    package private(set) var report: DiscoveryReport
    /// The addresses that replication was started with.
    private let initial: [String: PeerAddress]
    private var previousMembers: Set<UInt16> = []
    private var failedRounds: [String: Int] = [:]

    /// Starts with the result of the search.
    package init(_ report: DiscoveryReport) {
        self.report = report
        self.report.isRunning = true
        initial = report.record?.members ?? [:]
    }

    /// Evaluates one round.
    ///
    /// - Parameters:
    ///   - members: the numbers of the nodes in the cluster's metadata.
    ///   - connected: those of them that replication reaches.
    /// - Returns: a member that runs at a new address and has not connected, so it does not know this node's address
    ///   either. That happens when both moved while DNS was out of date.
    package mutating func update(
        answers: [PeerAddress: DiscoveryReport], members: Set<UInt16>, connected: Set<UInt16>
    ) -> String? {
        guard var record = report.record else { return nil }
        let round = DiscoveryRound(answers, of: report)
        let peers = round.others.filter { $0.record?.founders == record.founders && $0.name != record.name }
        if !members.isEmpty {
            record.stage = .formed
            let removed = previousMembers.subtracting(members)
            record.members = record.members.filter {
                $0.key == record.name || !removed.contains(record.number(of: $0.key))
            }
            previousMembers = members
        }
        for peer in peers where record.members[peer.name] == nil && members.contains(record.number(of: peer.name)) {
            record.members[peer.name] = round.addresses(of: peer.name, founders: record.founders).first
        }
        record.updateAddresses(from: round)
        report.record = record
        var failed: [String: Int] = [:]
        for peer in peers where peer.isRunning && !connected.contains(record.number(of: peer.name)) {
            guard let address = record.members[peer.name], address != initial[peer.name] else { continue }
            failed[peer.name] = failedRounds[peer.name, default: 0] + 1
        }
        failedRounds = failed
        // A node that reaches a majority is serving clients. It waits much longer, and only one of the two restarts.
        let hasMajority = connected.count * 2 > members.count
        return failed.filter { name, rounds in
            let isLower = record.number(of: name) < record.number(of: record.name)
            return rounds >= MemberTracker.roundLimit
                && (!hasMajority || isLower && rounds >= 15 * MemberTracker.roundLimit)
        }.keys.min()
    }
}
