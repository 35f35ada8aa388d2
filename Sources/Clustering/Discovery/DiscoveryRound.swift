import PeerLink

struct DiscoveryRound {
    let answers: [PeerAddress: DiscoveryReport]
    private let ownReport: DiscoveryReport
    /// The answers of other processes, sorted by name.
    let others: [DiscoveryReport]

    init(_ answers: [PeerAddress: DiscoveryReport], of ownReport: DiscoveryReport) {
        self.answers = answers
        self.ownReport = ownReport
        others = answers.values.filter { $0.process != ownReport.process }.sorted { $0.name < $1.name }
    }

    /// A node name that more than one process uses; nil if all names are unique.
    var duplicateName: String? {
        let all = others + [ownReport]
        return all.first { one in all.contains { $0.name == one.name && $0.process != one.process } }?.name
    }

    /// Returns the addresses at which a node has answered, sorted.
    ///
    /// - Parameter founders: if given, another node counts only if it belongs to their cluster.
    func addresses(of name: String, founders: [String]? = nil) -> [PeerAddress] {
        let matching = answers.filter { _, answer in
            if name == ownReport.name { return answer.process == ownReport.process }
            return answer.name == name && (founders == nil || answer.record?.founders == founders)
        }
        return matching.keys.sorted { $0.description < $1.description }
    }
}

extension DiscoveryRecord {
    /// Updates the address of each member that has answered from a new address and not from its recorded one.
    mutating func updateAddresses(from round: DiscoveryRound) {
        for (name, address) in members {
            let answeringAddresses = round.addresses(of: name, founders: founders)
            if let first = answeringAddresses.first, !answeringAddresses.contains(address) { members[name] = first }
        }
    }
}
