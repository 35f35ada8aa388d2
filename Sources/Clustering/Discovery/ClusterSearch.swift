package import PeerLink

/// Decides which cluster a node belongs to, from rounds of DNS lookups and the answers of other nodes.
///
/// The *founders* are a new cluster's initial members. A node stores a *promise* to form a cluster with at most one
/// list of founders, and a cluster starts only when all of its founders have promised. Two clusters therefore never
/// share a founder, whatever DNS returns.
package struct ClusterSearch: Sendable {
    package enum Decision: Hashable, Sendable {
        /// Another round is needed, for this reason.
        case wait(String)
        /// The node may start as a member of this cluster.
        case start(DiscoveryRecord)
    }

    /// This node's answer to other nodes. The caller must store a changed record before any other node can see it.
    package private(set) var report: DiscoveryReport
    private let size: Int
    private let configuredFounders: Set<String>
    /// Once set, this node never proposes a new cluster.
    private var hasSeenCluster = false
    /// The addresses of the last proposal. Those nodes may have promised, so they are asked even if DNS has dropped
    /// them.
    private var proposedAddresses: [PeerAddress] = []

    /// - Parameters:
    ///   - size: the number of nodes that form a new cluster.
    ///   - founders: unless empty, exactly these nodes form it, however many others DNS shows.
    package init(_ report: DiscoveryReport, size: Int, founders: Set<String> = []) {
        self.report = report
        self.size = founders.isEmpty ? size : founders.count
        configuredFounders = founders
    }

    /// The addresses to ask in addition to those in DNS.
    package var knownAddresses: [PeerAddress] {
        proposedAddresses + (report.record.map { Array($0.members.values) } ?? [])
    }

    /// Evaluates one round.
    ///
    /// - Parameters:
    ///   - listed: the addresses in DNS.
    ///   - answers: the authenticated answers of this round, including the node's own.
    package mutating func decide(listed: [PeerAddress], answers: [PeerAddress: DiscoveryReport]) -> Decision {
        let round = DiscoveryRound(answers, of: report)
        report.proposal = []
        report.record?.updateAddresses(from: round)
        if let record = report.record, record.stage != .promised { return .start(record) }
        let clusters = round.others.compactMap(\.record).filter { $0.stage != .promised }
        hasSeenCluster = hasSeenCluster || !clusters.isEmpty
        if let name = round.duplicateName {
            return .wait("several nodes are named \(name); give each its own node.name")
        }
        if !clusters.isEmpty { return join(clusters, round) }
        if report.record == nil, let reason = tryToPromise(listed: listed, round) { return .wait(reason) }
        guard var record = report.record else { return .wait("this node has made no promise") }
        let missingFounders = record.founders.filter { name in
            name != record.name && !round.others.contains { $0.name == name && $0.record?.founders == record.founders }
        }
        guard missingFounders.isEmpty else {
            return .wait("\(nameList(missingFounders)) must confirm the founders \(nameList(record.founders))")
        }
        // No timeout lets fewer founders go ahead. Nodes that promised different lists wait forever, until an operator
        // empties their data directories.
        record.stage = .agreed
        report.record = record
        return .start(record)
    }

    private mutating func join(_ clusters: [DiscoveryRecord], _ round: DiscoveryRound) -> Decision {
        let founders = report.record?.founders ?? clusters[0].founders
        if let other = clusters.first(where: { $0.founders != founders }) {
            return .wait("the nodes disagree about the founders: \(nameList(founders)) or \(nameList(other.founders))")
        }
        let isFormed = clusters.contains { $0.stage == .formed }
        guard isFormed || founders.contains(report.name) else {
            return .wait("\(nameList(founders)) are still forming the cluster")
        }
        guard let address = round.addresses(of: report.name).first ?? report.record?.members[report.name] else {
            return .wait("the cluster exists, but DNS does not show this node yet")
        }
        var record = DiscoveryRecord(
            name: report.name, founders: founders, stage: isFormed ? .formed : .agreed, members: [report.name: address])
        for cluster in clusters { record.members.merge(cluster.members) { known, _ in known } }
        let names = Array(record.members.keys) + round.others.map(\.name)
        if let other = names.first(where: {
            $0 != record.name && record.number(of: $0) == record.number(of: record.name)
        }) {
            return .wait("this node's name gives it the same number as \(other); choose another node.name")
        }
        record.updateAddresses(from: round)
        report.record = record
        return .start(record)
    }

    /// Promises a list of founders if possible. Otherwise, returns the reason for waiting.
    private mutating func tryToPromise(listed: [PeerAddress], _ round: DiscoveryRound) -> String? {
        guard !hasSeenCluster else { return "the cluster exists, but none of its members answers" }
        if let other = round.others.compactMap(\.record).first {
            // That node has already seen all founders propose this list, so adopt it without consulting DNS.
            guard other.founders.contains(report.name), other.members[report.name] != nil else {
                return "\(nameList(other.founders)) are forming the cluster"
            }
            var record = other
            record.name = report.name
            record.updateAddresses(from: round)
            report.record = record
            return nil
        }
        guard !configuredFounders.isEmpty else { return propose(listed, round) }
        guard configuredFounders.contains(report.name) else {
            return "only \(nameList(Array(configuredFounders))) may form the cluster"
        }
        let missingFounders = configuredFounders.subtracting(listed.compactMap { round.answers[$0]?.name })
        guard missingFounders.isEmpty else {
            return "no answer from the founders \(nameList(Array(missingFounders))) yet: "
                + "they are not running or not in DNS, UDP is blocked, or they have another cluster secret"
        }
        return propose(listed.filter { configuredFounders.contains(round.answers[$0]?.name ?? "") }, round)
    }

    /// Proposes these nodes as the founders, and promises if they all agree. Otherwise, returns the reason for waiting.
    private mutating func propose(_ listed: [PeerAddress], _ round: DiscoveryRound) -> String? {
        // Without configured founders, `size` other empty nodes that DNS shows only to each other would form a second
        // cluster, because nothing tells them of the first. A node that lost its disk counts as such a node.
        guard listed.count == size else {
            return "DNS shows \(listed.count) nodes, and a new cluster needs exactly \(size)"
        }
        let silentAddresses = listed.filter { round.answers[$0] == nil }
        guard silentAddresses.isEmpty else {
            return "no answer from \(nameList(silentAddresses.map(\.description))) yet: "
                + "the node is not running, UDP is blocked, or it has another cluster secret"
        }
        var members: [String: PeerAddress] = [:]
        for address in listed { members[round.answers[address]?.name ?? ""] = address }
        guard members[report.name] != nil else { return "DNS does not show this node" }
        guard members.count == size else { return "several addresses in DNS belong to the same node" }
        let founders = members.keys.sorted()
        report.proposal = founders
        proposedAddresses = listed
        let dissentingNodes = round.others.filter { members[$0.name] != nil && $0.proposal != founders }
        guard dissentingNodes.isEmpty else {
            return "\(nameList(dissentingNodes.map(\.name))) must also find exactly \(nameList(founders)) in DNS"
        }
        report.record = DiscoveryRecord(name: report.name, founders: founders, stage: .promised, members: members)
        return nil
    }

    private func nameList(_ names: [String]) -> String { names.sorted().joined(separator: ", ") }
}
