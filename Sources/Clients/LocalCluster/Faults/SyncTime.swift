package import Primitives

/// Adds a delay to every disk sync of every node. The nodes read the delay from a file, so none has to restart.
package struct SyncTime {
    private static let setting = "sync_delay_file"

    private let cluster: Cluster
    private var file: String { cluster.directory + "/sync-delay" }
    private var argument: String { "\(SyncTime.setting)=\(file)" }

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// The server arguments that make a node read the delay file.
    var settings: [String] { NodeConfiguration(cluster).serverKnows(SyncTime.setting) ? ["--set", argument] : [] }

    package func add(_ time: Interval) throws(LocalFailure) {
        for node in cluster.members {
            let readsFile = node.process?.arguments.contains { $0.hasPrefix(SyncTime.setting + "=") } ?? true
            guard !readsFile else { continue }
            throw .failed("node \(node.number) was started by an older release, and cannot slow down its syncs")
        }
        try Files.write("\(time.nanoseconds / 1_000)\n", to: file)
    }

    /// - Returns: whether the syncs were slowed down.
    @discardableResult
    package func end() throws(LocalFailure) -> Bool {
        guard Files.exists(file) else { return false }
        try Files.remove(file)
        return true
    }
}
