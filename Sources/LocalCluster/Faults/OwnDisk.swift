import Glibc
import Primitives

/// A node's data on a loop-mounted ext4 image, so that a fault can fill or freeze it and nothing else.
package struct OwnDisk {
    let node: ClusterNode

    private var image: String { node.directory + "/disk.img" }
    private var ballast: String { node.data + "/.ballast" }

    var hasImage: Bool { Files.exists(image) }

    package var isMounted: Bool {
        Files.status(node.data).map { $0.st_dev != Files.status(node.data + "/..")?.st_dev ?? $0.st_dev } ?? false
    }

    // MARK: Mounting

    /// Nothing stays in the directory below, because a node that starts without the mount must find no older data.
    package func mount() throws(LocalFailure) {
        guard hasImage, !isMounted else { return }
        try Privileges.requireRoot("a node's disk can be mounted")
        try Files.remove(node.data)
        try mount(image, at: node.data)
    }

    private func mount(_ image: String, at directory: String) throws(LocalFailure) {
        try Files.makeDirectory(directory)
        try Privileges.rootTool("mount", ["-o", "loop,nosuid,nodev", image, directory], package: "mount")
            .run(to: "mount the disk of node \(node.number)")
    }

    func unmount() throws(LocalFailure) {
        guard isMounted else { return }
        try Privileges.requireRoot("a node's disk can be unmounted")
        try unmount(node.data)
    }

    private func unmount(_ directory: String) throws(LocalFailure) {
        let tool = try Privileges.rootTool("umount", [directory], package: "mount")
        // The last threads of a killed node may keep files open for a moment.
        guard !Interruption.poll(for: .seconds(5), until: { (try? tool.run())?.status == 0 }) else { return }
        try tool.run(to: "unmount \(directory)")
    }

    // MARK: Moving the data

    /// The copy is the latest state. Without its stamp, the node does not wait for all others to verify that.
    private func copyData(to directory: String) throws(LocalFailure) {
        try Privileges.tool("cp", ["-a", node.data + "/.", directory], package: "coreutils")
            .run(to: "copy the data of node \(node.number)")
        try Files.remove(directory + "/stamp")
        try Privileges.tool("sync", ["-f", directory], package: "coreutils").run(to: "write \(directory)")
    }

    private func whileStopped(_ change: () throws(LocalFailure) -> Void) async throws(LocalFailure) {
        let wasRunning = node.isRunning
        if wasRunning { try node.stop() }
        let result = Result(catching: change)
        if wasRunning { try await node.start() }
        try result.get()
    }

    /// Moves the data to an image of 1 GiB, or of four times the data if that is more. A running node is restarted.
    package func create() async throws(LocalFailure) {
        try Privileges.requireRoot("a node's disk can be mounted")
        try mount()
        guard !isMounted else { return }
        // The image has another name until it is complete, so that an interruption changes nothing.
        let (draft, place) = (image + ".new", node.directory + "/disk.mount")
        let format = try Privileges.tool(
            "mkfs.ext4", ["-q", "-F", "-m", "0", "-E", "root_owner=\(geteuid()):\(getegid())", draft],
            package: "e2fsprogs")
        try await whileStopped { () throws(LocalFailure) in
            try node.reclaimFiles()
            try Files.makeDirectory(node.data)
            let usage = try Privileges.tool("du", ["-sm", node.data], package: "coreutils").run(to: "read \(node.data)")
            let mebibytes = max(1_024, 4 * (Int(usage.prefix(while: \.isNumber)) ?? 0))
            try Files.write("", to: draft)
            guard truncate(draft, mebibytes << 20) == 0 else { throw .system("create \(draft)") }
            try format.run(to: "format \(draft)")
            try mount(draft, at: place)
            rmdir(place + "/lost+found")
            let copy = Result { () throws(LocalFailure) in try copyData(to: place) }
            try unmount(place)
            rmdir(place)
            try copy.get()
            guard rename(draft, image) == 0 else { throw .system("create \(image)") }
            try mount()
            Output.say("Moved the data of node \(node.number) to its own file system (\(mebibytes) MiB, \(image)).")
        }
    }

    /// Undoes `create` for a stopped node. The image goes last, and counts for as long as it exists.
    func moveDataBack() throws(LocalFailure) {
        guard hasImage else { return try unmount() }
        let copy = node.directory + "/data.new"
        _ = try removeBallast()
        try Files.remove(copy)
        try copyData(to: copy)
        try unmount()
        guard rename(copy, node.data) == 0 else { throw .system("replace \(node.data)") }
        try Files.remove(image)
    }

    /// The same for a node that may be running.
    package func remove() async throws(LocalFailure) {
        guard isMounted && hasImage else { return }
        try await whileStopped { () throws(LocalFailure) in try moveDataBack() }
    }

    // MARK: Faults

    /// Blocks all writes until `thaw` is called.
    package func freeze() throws(LocalFailure) {
        try Privileges.rootTool("fsfreeze", ["-f", node.data], package: "util-linux").run(to: "freeze \(node.data)")
    }

    /// - Returns: whether the disk was frozen.
    @discardableResult
    package func thaw() -> Bool {
        (try? Privileges.rootTool("fsfreeze", ["-u", node.data], package: "util-linux").run())?.status == 0
    }

    package var freeBytes: Int {
        var status = statvfs()
        return statvfs(node.data, &status) == 0 ? Int(status.f_bavail) * Int(status.f_frsize) : 0
    }

    /// Grows the ballast file by one large piece, and then block by block until a write fails.
    package func fill() throws(LocalFailure) {
        let file = open(ballast, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o666)
        guard file >= 0 else { throw .system("write \(ballast)") }
        defer { close(file) }
        if freeBytes > 0 { posix_fallocate(file, lseek(file, 0, SEEK_END), freeBytes) }
        let block = [UInt8](repeating: 0, count: 4_096)
        while Files.write(block, to: file) {}
    }

    /// - Returns: whether there was a ballast file.
    package func removeBallast() throws(LocalFailure) -> Bool {
        guard Files.exists(ballast) else { return false }
        try Files.remove(ballast)
        return true
    }
}
