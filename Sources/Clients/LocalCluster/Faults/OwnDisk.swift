import Glibc
import Primitives

/// A file system that holds only one node's data, so that a fault can fill, freeze or cut off nothing else.
///
/// It is a loop-mounted ext4 image, unless the user has mounted a file system at the node's data directory.
package struct OwnDisk {
    let node: ClusterNode

    private var image: String { node.directory + "/disk.img" }
    /// The image has another name and mount point until it is complete, so that an interruption changes nothing.
    private var draft: String { image + ".new" }
    private var draftMount: String { node.directory + "/disk.mount" }
    private var ballast: String { node.data + "/.ballast" }
    /// Says that the disk may be frozen, which nobody but root can find out.
    private var frozenMarker: String { node.directory + "/frozen" }
    /// Says that the file system has been shut down, and has to be mounted again.
    private var unpoweredMarker: String { node.directory + "/unpowered" }

    var isUnpowered: Bool { Files.exists(unpoweredMarker) }
    /// Whether the user has mounted a file system in place of an image.
    package var isUsers: Bool {
        MountTable().device(at: node.data).map { !OwnDisk.isImage($0, in: node.directory) } ?? false
    }
    /// An image may exist without being mounted, as after a reboot.
    var isOnImage: Bool { isMounted && !isUsers }
    var hasImage: Bool { Files.exists(image) }
    /// Whether root has anything to undo.
    var isInUse: Bool { hasImage || hasMounts }
    private var hasMounts: Bool { [node.data, draftMount].contains(where: MountTable().isMountPoint) }

    package var isMounted: Bool { MountTable().isMountPoint(node.data) }
    /// The user has mounted a file system that other programs use too, which no fault may touch.
    private var isShared: Bool { isUsers && MountTable().isShared(node.data) }

    /// Whether a device, given as `major:minor`, is the loop device of the image in a node's directory.
    static func isImage(_ device: String, in directory: String) -> Bool {
        guard let directory = Files.resolved(directory) else { return false }
        return Files.text("/sys/dev/block/\(device)/loop/backing_file") == "\(directory)/disk.img\n"
    }

    // MARK: Mounting

    /// The mount points in the node's directory that `unmount` would leave.
    var otherMounts: [String] { MountTable().points(within: node.directory, except: [node.data, draftMount]) }

    /// Fails if `unmount` could not make the node's directory safe to delete.
    func checkDeletion() throws(LocalFailure) {
        try MountTable.requireNone(otherMounts)
        if hasMounts { try Privileges.requireRoot("a node's disk can be unmounted") }
    }

    package func mount() throws(LocalFailure) { try Files.exclusively(in: node.directory, mountWhileLocked) }

    /// Nothing stays in the directory below, because a node that starts without the mount must find no older data.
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
        try unmount(draftMount)
        rmdir(draftMount)
        unlink(draft)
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

    /// The copy is the latest state. Without its stamp, the node does not wait for all others to verify that.
    private func copyData(to directory: String) throws(LocalFailure) {
        try Privileges.tool("cp", ["-a", node.data + "/.", directory], package: "coreutils")
            .run(to: "copy the data of node \(node.number)")
        try Files.remove(directory + "/stamp")
        try Privileges.tool("sync", ["-f", directory], package: "coreutils").run(to: "write \(directory)")
    }

    /// Two commands that moved the data at once would delete each other's copies, and a node must not start meanwhile.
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

    /// Fails if the node cannot have a file system of its own.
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
        let format = try Privileges.tool(
            "mkfs.ext4", ["-q", "-F", "-m", "0", "-E", "root_owner=\(geteuid()):\(getegid())", draft],
            package: "e2fsprogs")
        try await whileStopped { () throws(LocalFailure) in
            guard !isMounted else { return }
            try unmount()
            try node.reclaimFiles()
            try Files.makeDirectory(node.data)
            let usage = try Privileges.tool("du", ["-sm", node.data], package: "coreutils").run(to: "read \(node.data)")
            let mebibytes = max(1_024, 4 * (Int(usage.prefix(while: \.isNumber)) ?? 0))
            try Files.write("", to: draft)
            guard truncate(draft, mebibytes << 20) == 0 else { throw .system("create \(draft)") }
            try format.run(to: "format \(draft)")
            try mount(draft, at: draftMount)
            rmdir(draftMount + "/lost+found")
            let copy = Result { () throws(LocalFailure) in try copyData(to: draftMount) }
            try unmount(draftMount)
            rmdir(draftMount)
            try copy.get()
            guard rename(draft, image) == 0 else { throw .system("create \(image)") }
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
        // The user may have mounted something else in its place, which must not be taken for the image's data.
        try unmount()
        try mountWhileLocked()
        try node.reclaimFiles()
        _ = try removeBallast()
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

    /// Undoes `create`, and restarts the node for that if it is running.
    package func remove() async throws(LocalFailure) {
        guard isOnImage else { return }
        try await whileStopped(moveDataBackWhileLocked)
    }

    // MARK: Faults

    private func requireUnshared() throws(LocalFailure) {
        guard isShared else { return }
        throw .failed("the file system at \(node.data) is mounted elsewhere too, so Warren does not fill or freeze it")
    }

    /// A fault must never reach the file system below, as it would once another command has moved the data back.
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
        // sudo forgets the password during a long fault.
        if result == nil && Privileges.askForRoot("a disk can be thawed") { result = attempt() }
        guard let result else {
            throw .failed("the disk of node \(node.number) stays frozen until root runs \(Invocation.chaos("heal"))")
        }
        unlink(frozenMarker)
        return result.status == 0
    }

    /// Loses all writes that were not synced, and fails all further ones until the node has exited.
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

    package func fill() throws(LocalFailure) { try whileMounted(growBallast) }

    /// Grows the ballast file by one large piece, and then block by block until a write fails.
    private func growBallast() throws(LocalFailure) {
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
