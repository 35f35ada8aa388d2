package import Primitives

/// Which nodes a restarted node waits for before it votes, and why.
package struct DirectoryWait: Hashable, Sendable {
    /// The raw values are labels of a metric.
    package enum Cause: String, Sendable {
        /// The machine has rebooted, and no reachable peer is a witness.
        case noWitness = "no_witness"
        case copy
        /// `cluster.verify_every_start` is set.
        case everyStart = "every_start"
        /// The directory is known to be an older copy.
        case outdated = "rolled_back"
        /// A peer has reported a longer log than this node has, and has become unreachable.
        case longerLog = "longer_log"
        /// A peer has reported a longer log than this node has, and cannot read an entry that no other member has sent.
        case damagedLog = "damaged_log"
    }

    package let cause: Cause
    /// Ascending. Empty while only slow peers get a moment to object.
    package let nodes: [NodeID]

    package init(_ cause: Cause, for nodes: [NodeID]) { (self.cause, self.nodes) = (cause, nodes) }
}

extension DirectoryWait: CustomStringConvertible {
    /// The cause and the remedies, for the log and the readiness check.
    package var description: String {
        let reason =
            switch cause {
            case .noWitness: "the node cannot tell its restart from the restore of a disk snapshot"
            case .copy: "the node's data directory is a copy"
            case .everyStart: "cluster.verify_every_start is set"
            case .outdated: "the node's data directory was rolled back to an older copy"
            case .longerLog: "the node has restarted, and has fewer entries than an unreachable node"
            case .damagedLog: "the node has restarted, and has fewer entries than a node that cannot read them"
            }
        guard !nodes.isEmpty else { return "\(reason), and other nodes get a moment to connect" }
        let (noun, pronoun) = nodes.count == 1 ? ("node", "it") : ("nodes", "them")
        let lastResort =
            cause == .outdated
            ? "see 'warren recover --help'; recovery can lose confirmed messages"
            : "and this node's disk was not restored, run 'warren vouch DATA_DIRECTORY' on its machine"
        let names = "\(noun) \(nodes.map { "\($0.rawValue)" }.joined(separator: ", "))"
        guard cause != .damagedLog else {
            return "\(reason) (\(names)), so a queue has no leader. If all other nodes run, \(lastResort)"
        }
        return "\(reason), so \(names) must confirm that it is up to date: start \(pronoun). If that is impossible, "
            + lastResort
    }
}
