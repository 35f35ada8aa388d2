import Foundation
import LogStore
import Primitives
import Topology

/// Tells the operator what is lost if a node continues from an older copy of its data directory.
struct OlderCopyReport {
    private let contents: DirectoryContents
    private let topology: Topology
    /// The timestamp of the newest log entry. File times would mislead, because every start writes to the files.
    private let newestEntryTime: WallTime?

    /// - Parameters:
    ///   - directory: the `data_dir` of a stopped node.
    ///   - topology: the cluster metadata in that directory.
    init(_ contents: DirectoryContents, topology: Topology, in directory: String) {
        self.contents = contents
        self.topology = topology
        guard let disk = try? ReadOnlyDisk(path: directory) else {
            newestEntryTime = nil
            return
        }
        var reader = EntryReader(disk: disk)
        defer { reader.close() }
        newestEntryTime = contents.groups.compactMap { group in
            group.recovered.entries.last.flatMap { try? reader.read($0).header.timestamp }
        }.max()
    }

    var lines: [String] {
        let entries = contents.groups.filter { $0.recovered.group != .topology }
            .map { "\(topology.name(of: $0.recovered.group)): last local entry \($0.recovered.lastIndex.rawValue)" }
        let date = newestEntryTime.map { Date(timeIntervalSince1970: Double($0.milliseconds) / 1_000) }
        let newestEntryText =
            date.map { "the newest entry is from \($0.formatted(.iso8601))" } ?? "with no recent entries"
        return entries + [
            "\(plural(entries.count, "queue")) in this data directory, \(newestEntryText): "
                + "messages confirmed later by this node and the other rolled-back nodes will be lost",
            "If most nodes were not rolled back, no recovery is needed: start them first, and then this node",
            "If only a minority was not rolled back, recover from it instead: start the other nodes with empty "
                + "data directories, and pass their numbers to 'warren recover --lost' on each intact node",
        ]
    }
}
