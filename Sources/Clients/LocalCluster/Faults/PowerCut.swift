import Glibc
import Primitives

/// Simulates a power failure: nodes with their data on an image stop responding and lose their unsynced writes.
package struct PowerCut {
    private let nodes: [ClusterNode]

    package init(_ nodes: [ClusterNode]) { self.nodes = nodes }

    package func check() throws(LocalFailure) {
        try Privileges.requireRoot("the power can be cut")
        for node in nodes {
            guard !node.disk.isUserMounted else {
                throw .failed(
                    "the file system at \(node.data) is not Warren's own image, so Warren does not cut it off")
            }
            try node.disk.check()
        }
    }

    /// Moves each node's data to an image unless it is on one. This restarts the node.
    package func prepare() async throws(LocalFailure) {
        try check()
        for node in nodes { try await node.disk.create() }
    }

    /// Sends SIGSTOP instead of SIGKILL, because a machine without power closes no connections. All nodes stop before
    /// any disk fails, so that none can react to a disk error.
    package func inject() throws(LocalFailure) {
        for node in nodes { try node.send(SIGSTOP) }
        for node in nodes {
            try NodeDirectory(node: node).clearMemory()
            try node.disk.discardUnsynced()
        }
    }

    /// Kills the processes and remounts their disks. The nodes then count as killed.
    package func restore() throws(LocalFailure) {
        for node in nodes where node.disk.isUnpowered { try node.kill(isFault: true) }
        // Resume the nodes that a partly failed power cut has only paused.
        for node in nodes { if node.isRunning { try node.send(SIGCONT) } else { try node.disk.mount() } }
    }

    /// Makes a file system drop all writes that have not reached its device, and fail from then on. It needs root.
    ///
    /// On any other file system this would destroy data, so the open directory itself must be on a node's image.
    package static func shutDownFileSystem(at directory: String) throws(LocalFailure) {
        let file = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        var status = stat()
        guard file >= 0, fstat(file, &status) == 0 else { throw .system("open \(directory)") }
        defer { close(file) }
        let major = status.st_dev >> 8 & 0xFFF
        let minor = status.st_dev & 0xFF | status.st_dev >> 12 & 0xFFF00
        let parent = Files.parent(of: directory)
        guard DedicatedDisk.isImage("\(major):\(minor)", in: parent), Files.exists(parent + "/warren.conf") else {
            throw .failed("\(directory) is not on the image of a node of a local cluster")
        }
        // EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH.
        var flags: UInt32 = 2
        guard ioctl(file, 0x8004_587D, &flags) == 0 else { throw .system("shut down \(directory)") }
    }
}
