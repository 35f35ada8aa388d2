/// A node's answer to another node's discovery request.
package struct DiscoveryReport: Hashable, Sendable {
    package var name: String
    /// A random ID of the process, by which a node recognizes its own answer and thus its own address.
    package var process: UInt64
    /// The initial members that the node would accept, sorted; empty while DNS does not list a complete cluster.
    package var proposal: [String] = []
    /// The node's stored record; nil until the node has promised to form or has joined a cluster.
    package var record: DiscoveryRecord?

    package init(name: String, process: UInt64, record: DiscoveryRecord? = nil) {
        self.name = record?.name ?? name
        self.process = process
        self.record = record
    }

    /// The text that is sent in a datagram.
    package var text: String {
        "node \(name) \(process)\nproposal \(proposal.joined(separator: " "))\n\(record?.text ?? "")"
    }

    /// Parses the text of a datagram. Returns nil if it is incomplete.
    package init?(text: String) {
        let lines = TextLines(text)
        guard let node = lines["node"], node.count >= 2, let process = UInt64(node[1]) else { return nil }
        self.init(name: node[0], process: process, record: DiscoveryRecord(text: text))
        // Reject a report with an unreadable record, or its node would seem to belong to no cluster.
        guard record != nil || lines["name"] == nil else { return nil }
        proposal = lines["proposal"] ?? []
    }
}
