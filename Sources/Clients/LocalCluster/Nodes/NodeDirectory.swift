import Glibc

/// Creates and deletes a node's directory. If the user had files there first, only the node's own files are deleted.
struct NodeDirectory {
    /// The configuration and the marker come last, so that an interrupted deletion can be repeated.
    private static let ownNames = [
        "data", "data.new", "disk.img", "disk.img.new", "disk.mount", "log", "pid", "crashed", "ended", "frozen",
        "killed", "removed", "unpowered", "warren.conf", "adopted",
    ]

    let node: ClusterNode

    private var marker: String { node.directory + "/adopted" }
    private var ownFiles: [String] { NodeDirectory.ownNames.map { "\(node.directory)/\($0)" } }

    /// The first file that `delete` would remove, if the directory has no node. Files on a mounted disk are kept.
    var firstOwnFile: String? {
        if Files.exists(node.directory) && Files.entries(of: node.directory) == nil { return node.directory }
        let hasNoData = node.disk.isMounted || Files.entries(of: node.data) == []
        return ownFiles.first { Files.exists($0) && !($0 == node.data && hasNoData) }
    }

    func create() throws(LocalFailure) {
        try Files.makeDirectory(node.directory)
        let hasOthers = (Files.entries(of: node.directory) ?? []).contains { !NodeDirectory.ownNames.contains($0) }
        if hasOthers && !node.isConfigured { try Files.write("", to: marker) }
    }

    /// Unmounts the node's disk, and deletes its files.
    func delete() throws(LocalFailure) {
        try node.disk.unmount()
        try node.reclaimFiles()
        if node.isConfigured && !Files.exists(marker) { return try Files.removeTree(node.directory) }
        for file in ownFiles { try Files.removeTree(file) }
        rmdir(node.directory)
    }
}
