package import PeerLink

/// Keeps the members and their addresses in the record of a running node up to date.
package struct MemberTracker: Sendable {
    /// This node's answer to other nodes' discovery requests.
    package private(set) var report: DiscoveryReport
    private var previousMembers: Set<UInt16> = []

    /// - Parameter report: the final report of `ClusterSearch`.
    package init(_ report: DiscoveryReport) { self.report = report }

    /// Returns the sorted names of the nodes that have started as members of another cluster.
    package func foreignNodes(among answers: [DiscoveryReport]) -> [String] {
        let records = answers.compactMap(\.record).filter { $0.stage != .promised }
        return Set(records.filter { $0.founders != report.record?.founders }.map(\.name)).sorted()
    }

    /// Updates the record from one round of answers.
    ///
    /// - Parameter members: the numbers of the nodes in the cluster's metadata.
    package mutating func update(answers: [PeerAddress: DiscoveryReport], members: Set<UInt16>) {
        guard var record = report.record else { return }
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
    }
}
