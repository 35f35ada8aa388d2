package import Primitives
package import Topology

/// Which files of definitions a cluster has taken in, as its metadata remember it: a start leaves those alone, since
/// operators may have changed since what they define.
package struct DefinitionsRecord: Hashable, Sendable {
    /// A file, or a directory of files, as a node found it at a start.
    package struct File: Hashable, Sendable {
        fileprivate var path: String
        fileprivate var checksum: String

        /// - Parameter checksum: of all that it holds.
        package init(path: String, checksum: String) {
            self.path = "\(CRC32C.checksum(Bytes(path)))"
            self.checksum = checksum
        }

        fileprivate init?(_ text: TopologyValue) {
            guard case .string(let text) = text, let space = text.firstIndex(of: " ") else { return nil }
            path = String(text[..<space])
            checksum = String(text[text.index(after: space)...])
        }

        fileprivate var text: TopologyValue { .string("\(path) \(checksum)") }
    }

    /// What a start makes of a file.
    package enum Verdict: Hashable, Sendable {
        /// It was taken in, and is as it was.
        case known
        /// It changed, or is named for the first time.
        case new
        /// The cluster has something of it, and nobody noted from where: an older release did not.
        case unclear
    }

    /// Files that are remembered of each node.
    private static let limit = 16
    private static let newestName = "internal_definitions_checksum"

    private let ownName: String
    /// What the file held that was taken in last, by whichever node.
    private let newest: TopologyValue?
    /// The files that the node started with, each path once, the last one last. One that is still as it was then says
    /// nothing new, whatever other nodes have taken in since: theirs may be newer.
    private let own: [File]

    /// What is remembered for a node.
    package init(of node: NodeID, in topology: Topology) {
        ownName = "\(DefinitionsRecord.newestName)_\(node.rawValue)"
        newest = topology.parameter(DefinitionsRecord.newestName)?.value
        if case .list(let files)? = topology.parameter(ownName)?.value {
            own = files.compactMap { File($0) }
        } else {
            own = []
        }
    }

    /// What a start of the node makes of its file.
    ///
    /// - Parameter isPartlyThere: whether the cluster has something that the file defines.
    package func verdict(on file: File, isPartlyThere: Bool) -> Verdict {
        if own.contains(file) || newest == .string(file.checksum) { return .known }
        return newest == nil && own.isEmpty && isPartlyThere ? .unclear : .new
    }

    /// The changes of the metadata that come before a file is taken in: should that be interrupted, the next attempt
    /// must not find part of it there and no record.
    package func changes(beginning file: File) -> [TopologyCommand] {
        guard newest == nil, own.isEmpty else { return [] }
        var begun = file
        begun.checksum = ""
        return changes(noting: begun, isNewest: false)
    }

    /// The changes of the metadata that note a file as one that the cluster knows.
    ///
    /// - Parameter isNewest: no node has taken in a newer one.
    package func changes(noting file: File, isNewest: Bool) -> [TopologyCommand] {
        var changes: [TopologyCommand] = []
        if isNewest, newest != .string(file.checksum) {
            changes.append(.setParameter(name: DefinitionsRecord.newestName, .string(file.checksum)))
        }
        if !own.contains(file) {
            let files = (own.filter { $0.path != file.path } + [file]).suffix(DefinitionsRecord.limit)
            changes.append(.setParameter(name: ownName, .list(files.map(\.text))))
        }
        return changes
    }
}

extension ImportedDefinitions {
    /// Whether a cluster has a user, policy, exchange or queue of these names. Virtual hosts say little: every cluster
    /// has one, and most documents name it.
    package func isPartlyThere(in topology: Topology) -> Bool {
        stages.joined().contains { step in
            switch step.change {
            case .put(.putUser(let user)), .user(let user): topology.user(user.name) != nil
            case .put(.putPolicy(let policy)):
                topology.policies(policy.kind, vhost: policy.vhost).contains { $0.name == policy.name }
            case .put(.declareExchange(let exchange)): topology.exchange(exchange.name, vhost: exchange.vhost) != nil
            case .queue(let queue): topology.queue(queue.name, vhost: queue.vhost) != nil
            default: false
            }
        }
    }
}
