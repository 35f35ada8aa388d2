import Glibc
import Primitives

/// A file system that holds only one node's data, so that filling, freezing or cutting it off affects nothing else.
///
/// It is a loop-mounted ext4 image, unless the user has mounted a file system at the node's data directory.
package struct DedicatedDisk {
    let node: ClusterNode

    private var image: String { node.directory + "/disk.img" }
    /// The image has another name and mount point until it is complete, so that an interruption changes nothing.
    private var newImage: String { image + ".new" }
    private var newMount: String { node.directory + "/disk.mount" }
    private var fillerFile: String { node.data + "/.ballast" }
    /// A marker file: the disk may be frozen. Only root could check that directly.
    private var frozenMarker: String { node.directory + "/frozen" }
    /// A marker file: a power cut has shut the file system down, so it has to be mounted again.
    private var unpoweredMarker: String { node.directory + "/unpowered" }

    var isUnpowered: Bool { Files.exists(unpoweredMarker) }
    /// Whether the user has mounted a file system in place of an image.
    package var isUserMounted: Bool {
        MountTable().device(at: node.data).map { !DedicatedDisk.isImage($0, in: node.directory) } ?? false
    }
    /// Whether the image is mounted. It may exist without being mounted, as after a reboot.
    var isOnImage: Bool { isMounted && !isUserMounted }
    var hasImage: Bool { Files.exists(image) }
    /// Whether there is an image or a mount, which only root can remove.
    var isInUse: Bool { hasImage || hasMounts }
    private var hasMounts: Bool { [node.data, newMount].contains(where: MountTable().isMountPoint) }

    package var isMounted: Bool { MountTable().isMountPoint(node.data) }
    /// Whether the user has mounted a file system that other programs use too. Faults must not touch it.
    private var isShared: Bool { isUserMounted && MountTable().isShared(node.data) }

    /// Whether a device, given as `major:minor`, is the loop device of the image in a node's directory.
    static func isImage(_ device: String, in directory: String) -> Bool {
        guard let directory = Files.resolved(directory) else { return false }
        return Files.text("/sys/dev/block/\(device)/loop/backing_file") == "\(directory)/disk.img\n"
    }

    // MARK: Mounting

    /// The mount points in the node's directory that `unmount` would leave.
    var otherMounts: [String] { MountTable().points(within: node.directory, except: [node.data, newMount]) }

    /// Fails if `unmount` could not make the node's directory safe to delete.
    func checkDeletion() throws(LocalFailure) {
        try MountTable.requireNone(otherMounts)
        if hasMounts { try Privileges.requireRoot("a node's disk can be unmounted") }
    }

    package func mount() throws(LocalFailure) { try Files.exclusively(in: node.directory, mountWhileLocked) }

    /// Empties the mount point first, so that a node that starts without the mount cannot find stale data.
    func mountWhileLocked() throws(LocalFailure) {
        if isUnpowered && !node.isRunning {
            if isOnImage { try unmount() }
            try Files.remove(unpoweredMarker)
        }
        guard hasImage, !isMounted else { return }
        try Privileges.requireRoot("a node's disk can be mounted")
        try Files.removeTree(node.data)
        try mount(image, at: node.data)
    }

    private func mount(_ image: String, at directory: String) throws(LocalFailure) {
        try Files.makeDirectory(directory)
        try Privileges.rootTool("mount", ["-o", "loop,nosuid,nodev", image, directory], package: "mount")
            .run(to: "mount the disk of node \(node.number)")
    }

    /// Also removes what an interrupted `create` has left.
    func unmount() throws(LocalFailure) {
        try unmount(newMount)
        rmdir(newMount)
        unlink(newImage)
        while isMounted { try unmount(node.data) }
    }

    private func unmount(_ directory: String) throws(LocalFailure) {
        guard MountTable().isMountPoint(directory) else { return }
        try Privileges.requireRoot("a node's disk can be unmounted")
        let tool = try Privileges.rootTool("umount", [directory], package: "mount")
        // The last threads of a killed node may keep files open for a moment.
        guard !Interruption.poll(for: .seconds(5), until: { (try? tool.run())?.status == 0 }) else { return }
        try tool.run(to: "unmount \(directory)")
    }

    // MARK: Moving the data

    /// Removes the copy's stamp file, so that the node does not wait for all peers to rule out a rollback.
    private func copyData(to directory: String) throws(LocalFailure) {
        try Privileges.tool("cp", ["-a", node.data + "/.", directory], package: "coreutils")
            .run(to: "copy the data of node \(node.number)")
        try Files.remove(directory + "/stamp")
        try Privileges.tool("sync", ["-f", directory], package: "coreutils").run(to: "write \(directory)")
    }

    /// Runs `change` under the node's lock, so that no other command deletes the copy or starts the node meanwhile.
    private func exclusively(_ change: () throws(LocalFailure) -> Void) throws(LocalFailure) {
        try Files.exclusively(in: node.directory) { () throws(LocalFailure) in
            guard !node.isRunning else { throw .failed("another command has started node \(node.number)") }
            try mountWhileLocked()
            try change()
        }
    }

    private func whileStopped(_ change: () throws(LocalFailure) -> Void) async throws(LocalFailure) {
        let wasRunning = node.isRunning
        if wasRunning { try node.stop() }
        let result = Result { () throws(LocalFailure) in try exclusively(change) }
        if wasRunning { try await node.start() }
        try result.get()
    }

    /// Fails if the node cannot get a dedicated file system.
    package func check() throws(LocalFailure) {
        try Privileges.requireRoot("a node's disk can be mounted")
        guard !isMounted else { return try requireUnshared() }
        try MountTable.requireNone(MountTable().points(within: node.data))
        if node.isRunning { try PortCheck(node.cluster).run(for: [node]) }
    }

    /// Moves the data to an image of 1 GiB, or of four times the data if that is more. A running node is restarted.
    package func create() async throws(LocalFailure) {
        try check()
        try mount()
        guard !isMounted else { return }
        let mkfs = try Privileges.tool(
            "mkfs.ext4", ["-q", "-F", "-m", "0", "-E", "root_owner=\(geteuid()):\(getegid())", newImage],
            package: "e2fsprogs")
        try await whileStopped { () throws(LocalFailure) in
            guard !isMounted else { return }
            try unmount()
            try node.reclaimFiles()
            try Files.makeDirectory(node.data)
            let diskUsage = try Privileges.tool("du", ["-sm", node.data], package: "coreutils").run(
                to: "read \(node.data)")
            let mebibytes = max(1_024, 4 * (Int(diskUsage.prefix(while: \.isNumber)) ?? 0))
            try Files.write("", to: newImage)
            guard truncate(newImage, mebibytes << 20) == 0 else { throw .system("create \(newImage)") }
            try mkfs.run(to: "format \(newImage)")
            try mount(newImage, at: newMount)
            rmdir(newMount + "/lost+found")
            let copy = Result { () throws(LocalFailure) in try copyData(to: newMount) }
            try unmount(newMount)
            rmdir(newMount)
            try copy.get()
            guard rename(newImage, image) == 0 else { throw .system("create \(image)") }
            try mountWhileLocked()
            Output.say("Moved the data of node \(node.number) to its own file system (\(mebibytes) MiB, \(image)).")
        }
    }

    /// Undoes `create` for a stopped node.
    func moveDataBack() throws(LocalFailure) { try exclusively(moveDataBackWhileLocked) }

    /// The image is deleted last. It holds the valid copy of the data for as long as it exists.
    private func moveDataBackWhileLocked() throws(LocalFailure) {
        guard hasImage else { return try unmount() }
        let copy = node.directory + "/data.new"
        try thaw()
        // Remount the image, so that another file system that the user mounted here is not copied instead.
        try unmount()
        try mountWhileLocked()
        try node.reclaimFiles()
        _ = try removeFillerFile()
        try Files.removeTree(copy)
        do {
            try copyData(to: copy)
        } catch {
            try? Files.removeTree(copy)
            throw error
        }
        try unmount()
        guard rename(copy, node.data) == 0 else { throw .system("replace \(node.data)") }
        try Files.remove(image)
    }

    /// Undoes `create`. A running node is restarted.
    package func remove() async throws(LocalFailure) {
        guard isOnImage else { return }
        try await whileStopped(moveDataBackWhileLocked)
    }

    // MARK: Faults

    private func requireUnshared() throws(LocalFailure) {
        guard isShared else { return }
        throw .failed("the file system at \(node.data) is mounted elsewhere too, so Warren does not fill or freeze it")
    }

    /// Runs `fault` only while the disk is mounted. Otherwise it would hit the underlying file system.
    private func whileMounted(_ fault: () throws(LocalFailure) -> Void) throws(LocalFailure) {
        try Files.exclusively(in: node.directory) { () throws(LocalFailure) in
            guard isMounted else { throw .failed("node \(node.number) no longer has its own file system") }
            try requireUnshared()
            try fault()
        }
    }

    /// Blocks all writes until `thaw` is called.
    package func freeze() throws(LocalFailure) {
        let tool = try Privileges.rootTool("fsfreeze", ["-f", node.data], package: "util-linux")
        try whileMounted { () throws(LocalFailure) in
            let wasFrozen = Files.exists(frozenMarker)
            try Files.write("", to: frozenMarker)
            do throws(LocalFailure) {
                try tool.run(to: "freeze \(node.data)")
            } catch {
                // A file system that cannot be frozen, such as tmpfs, cannot be thawed either.
                if !wasFrozen { unlink(frozenMarker) }
                throw error
            }
        }
    }

    /// - Returns: whether the disk was frozen.
    @discardableResult
    package func thaw() throws(LocalFailure) -> Bool {
        guard isMounted, !isShared else { return false }
        func attempt() -> PipedProcess.Result? {
            var tool = try? Privileges.rootTool("fsfreeze", ["-u", node.data], package: "util-linux")
            tool?.environment["LC_ALL"] = "C"
            // The kernel answers EINVAL for a file system that is not frozen.
            return (try? tool?.run()).flatMap { $0.status == 0 || $0.output.contains("Invalid argument") ? $0 : nil }
        }
        var result = attempt()
        guard Files.exists(frozenMarker) else { return result?.status == 0 }
        // sudo's cached credentials may have expired during a long fault.
        if result == nil && Privileges.askForRoot("a disk can be thawed") { result = attempt() }
        guard let result else {
            throw .failed("the disk of node \(node.number) stays frozen until root runs \(Invocation.chaos("heal"))")
        }
        unlink(frozenMarker)
        return result.status == 0
    }

    /// Discards all unsynced writes, and fails all further writes until the node has exited.
    func discardUnsynced() throws(LocalFailure) {
        let tool = try Privileges.asRoot([Invocation.executable, "local", "shut-down-disk", node.data])
        try whileMounted { () throws(LocalFailure) in
            try Files.write("", to: unpoweredMarker)
            try tool.run(to: "cut the power of node \(node.number)")
        }
    }

    package var freeBytes: Int {
        var status = statvfs()
        return statvfs(node.data, &status) == 0 ? Int(status.f_bavail) * Int(status.f_frsize) : 0
    }

    package func fill() throws(LocalFailure) { try whileMounted(growFillerFile) }

    /// Preallocates the free space for the filler file, and then appends blocks until a write fails.
    private func growFillerFile() throws(LocalFailure) {
        let file = open(fillerFile, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o666)
        guard file >= 0 else { throw .system("write \(fillerFile)") }
        defer { close(file) }
        if freeBytes > 0 { posix_fallocate(file, lseek(file, 0, SEEK_END), freeBytes) }
        let block = [UInt8](repeating: 0, count: 4_096)
        while Files.write(block, to: file) {}
    }

    /// - Returns: whether there was a ballast file.
    package func removeFillerFile() throws(LocalFailure) -> Bool {
        guard Files.exists(fillerFile) else { return false }
        try Files.remove(fillerFile)
        return true
    }
}
