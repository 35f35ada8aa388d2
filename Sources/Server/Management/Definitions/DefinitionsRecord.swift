package import Primitives
package import Topology

/// The metadata's record of imported definitions files. A starting node skips these files, because operators may have
/// changed the objects since.
package struct DefinitionsRecord: Hashable, Sendable {
    /// A file, or a directory of files, with its checksum at the time the node started.
    package struct File: Hashable, Sendable {
        fileprivate var path: String
        fileprivate var checksum: String

        /// - Parameter checksum: covers the contents of the file or directory.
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

    package enum Verdict: Hashable, Sendable {
        /// The file was imported before and is unchanged.
        case known
        /// The file has changed or was never imported.
        case new
        /// Some of the file's objects exist, but no import is on record. Older releases recorded none.
        case unclear
    }

    private static let maxFilesPerNode = 16
    private static let newestParameterName = "internal_definitions_checksum"

    private let localParameterName: String
    /// The checksum of the latest file that any node imported.
    private let newestChecksum: TopologyValue?
    /// The files that this node started with, one per path, oldest first. An unchanged one is not imported again,
    /// because other nodes may have imported newer files since.
    private let localFiles: [File]

    package init(of node: NodeID, in topology: Topology) {
        localParameterName = "\(DefinitionsRecord.newestParameterName)_\(node.rawValue)"
        newestChecksum = topology.parameter(DefinitionsRecord.newestParameterName)?.value
        if case .list(let files)? = topology.parameter(localParameterName)?.value {
            localFiles = files.compactMap { File($0) }
        } else {
            localFiles = []
        }
    }

    /// - Parameter isPartlyImported: whether the cluster has any object that the file defines.
    package func verdict(on file: File, isPartlyImported: Bool) -> Verdict {
        if localFiles.contains(file) || newestChecksum == .string(file.checksum) { return .known }
        return newestChecksum == nil && localFiles.isEmpty && isPartlyImported ? .unclear : .new
    }

    /// The commands that record the start of an import, so that an interrupted import is retried and not skipped.
    package func changes(beginning file: File) -> [TopologyCommand] {
        guard newestChecksum == nil, localFiles.isEmpty else { return [] }
        var unfinishedFile = file
        unfinishedFile.checksum = ""
        return changes(noting: unfinishedFile, isNewest: false)
    }

    /// The commands that record a file as imported. `isNewest` says that no node has imported a newer file.
    package func changes(noting file: File, isNewest: Bool) -> [TopologyCommand] {
        var changes: [TopologyCommand] = []
        if isNewest, newestChecksum != .string(file.checksum) {
            changes.append(.setParameter(name: DefinitionsRecord.newestParameterName, .string(file.checksum)))
        }
        if !localFiles.contains(file) {
            let files = (localFiles.filter { $0.path != file.path } + [file]).suffix(DefinitionsRecord.maxFilesPerNode)
            changes.append(.setParameter(name: localParameterName, .list(files.map(\.text))))
        }
        return changes
    }
}

extension ImportedDefinitions {
    /// Whether the cluster has any of the document's users, policies, exchanges or queues. Virtual hosts do not count,
    /// because most documents name the default one.
    package func isPartlyImported(in topology: Topology) -> Bool {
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
