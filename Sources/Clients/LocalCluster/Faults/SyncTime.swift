package import Primitives

/// Adds a delay to every disk sync of every node. The nodes read the delay from a file, so none has to restart.
package struct SyncTime {
    private let cluster: Cluster
    private var file: String { cluster.directory + "/sync-delay" }

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// The server arguments that make a node read the delay file.
    var settings: [String] { ["--set", "sync_delay_file=\(file)"] }

    package func add(_ time: Interval) throws(LocalFailure) {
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
