import Glibc
import Primitives

/// Creates and deletes a node's directory. If the user had files there first, only the node's own files are deleted.
struct NodeDirectory {
    /// The configuration and the marker come last, so that an interrupted deletion can be repeated.
    private static let nodeFileNames = [
        "data", "data.new", "disk.img", "disk.img.new", "disk.mount", "log", "pid", "crashed", "ended", "frozen",
        "killed", "removed", "unpowered", "warren.conf", "adopted",
    ]

    let node: ClusterNode

    private var adoptionMarker: String { node.directory + "/adopted" }
    private var nodeFiles: [String] { NodeDirectory.nodeFileNames.map { "\(node.directory)/\($0)" } }

    /// The first file that `delete` would remove, if the directory has no node. Files on a mounted disk are kept.
    var firstNodeFile: String? {
        if Files.exists(node.directory) && Files.entries(of: node.directory) == nil { return node.directory }
        let hasNoData = node.disk.isMounted || Files.entries(of: node.data) == []
        return nodeFiles.first { Files.exists($0) && !($0 == node.data && hasNoData) }
    }

    func create() throws(LocalFailure) {
        try Files.makeDirectory(node.directory)
        let hasUserFiles = (Files.entries(of: node.directory) ?? []).contains {
            !NodeDirectory.nodeFileNames.contains($0)
        }
        if hasUserFiles && !node.isConfigured { try Files.write("", to: adoptionMarker) }
    }

    /// Removes what the node keeps on tmpfs, as a reboot does.
    func clearMemory() throws(LocalFailure) {
        guard let data = Files.resolved(node.data) ?? Files.resolved(node.directory).map({ $0 + "/data" }) else {
            return
        }
        let runtimeDirectories = getenv("RUNTIME_DIRECTORY").map { String(cString: $0) }
        try Files.remove(MemoryFileName.path(for: data, runtimeDirectories: runtimeDirectories))
    }

    func delete() throws(LocalFailure) {
        try? clearMemory()
        try node.disk.unmount()
        try node.reclaimFiles()
        if node.isConfigured && !Files.exists(adoptionMarker) { return try Files.removeTree(node.directory) }
        for file in nodeFiles { try Files.removeTree(file) }
        rmdir(node.directory)
    }
}
