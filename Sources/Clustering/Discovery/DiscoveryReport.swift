/// What a node answers when another node asks for its state.
package struct DiscoveryReport: Hashable, Sendable {
    package var name: String
    /// A random number of the process, by which a node recognizes its own address.
    package var process: UInt64
    /// The founders that the node would accept, sorted; empty while DNS does not show a complete cluster.
    package var proposal: [String] = []
    /// What the node has stored; nil before its promise.
    package var record: DiscoveryRecord?

    /// The report of a node that has just started.
    package init(name: String, process: UInt64, record: DiscoveryRecord? = nil) {
        self.name = record?.name ?? name
        self.process = process
        self.record = record
    }

    /// The form in a datagram.
    package var text: String {
        "node \(name) \(process)\nproposal \(proposal.joined(separator: " "))\n\(record?.text ?? "")"
    }

    /// Reads `text`. Returns nil if it is incomplete.
    package init?(text: String) {
        let lines = TextLines(text)
        guard let node = lines["node"], node.count >= 2, let process = UInt64(node[1]) else { return nil }
        self.init(name: node[0], process: process, record: DiscoveryRecord(text: text))
        // A record that cannot be read must not make its node look empty.
        guard record != nil || lines["name"] == nil else { return nil }
        proposal = lines["proposal"] ?? []
    }
}
