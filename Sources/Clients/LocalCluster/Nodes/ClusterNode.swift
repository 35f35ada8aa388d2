import Glibc
package import ManagementClient
import Primitives

/// One node of a local cluster: its files and its process.
package struct ClusterNode: Sendable {
    package enum State: String, Sendable {
        case running, paused, stopped
        /// Killed or crashed.
        case killed
    }

    /// The contents of `endFile` after a fault has stopped the node gracefully. Healing restarts such a node.
    private static let stoppedByFault = "fault\n"

    /// A substring of the not-ready reason of a node that serves clients but can never vote again.
    package static let nonVoterReason = " never votes again"

    package let number: Int
    let cluster: Cluster

    package var name: String { "warren-\(number)" }
    var directory: String { "\(cluster.directory)/node-\(number)" }
    var configuration: String { directory + "/warren.conf" }
    package var log: String { directory + "/log" }
    package var data: String { directory + "/data" }
    /// A marker file: a command has stopped or killed the node. Its contents decide whether healing restarts the node.
    private var endFile: String { directory + "/ended" }
    /// A marker file: a fault has killed the node, which therefore has not crashed.
    private var killFile: String { directory + "/killed" }
    /// A marker file: the node was restarted after a crash.
    private var crashFile: String { directory + "/crashed" }
    /// A marker file: the node is no longer a member. It is then skipped even while the cluster is down.
    var removalFile: String { directory + "/removed" }

    var isConfigured: Bool { Files.exists(configuration) }
    var isRemoved: Bool { Files.exists(removalFile) }
    package var disk: DedicatedDisk { DedicatedDisk(node: self) }

    package func address(_ service: Ports.Service) -> String { "127.0.0.1:\(cluster.ports[service, number])" }
    package var amqpURL: String { "amqp://guest:guest@\(address(.amqp))/" }
    package var httpURL: String { "http://\(address(.http))" }

    // MARK: The process

    var process: ProcessStatus? {
        let id = Files.text(directory + "/pid").flatMap { pid_t($0.prefix(while: \.isNumber)) }
        guard let status = id.flatMap({ ProcessStatus($0) }) else { return nil }
        // Check the arguments: the PID may have been reused, even by an editor of the node's configuration.
        let isThisNode = status.arguments.drop { $0 != "server" }.contains { argument in
            guard argument.hasSuffix("/warren.conf") else { return false }
            let path = argument.hasPrefix("/") ? argument : "/proc/\(status.id)/cwd/\(argument)"
            return argument == configuration
                || Files.resolved(Files.parent(of: path)).map { $0 == Files.resolved(directory) } == true
        }
        return isThisNode ? status : nil
    }

    package var processID: Int32? { process?.id }
    package var isRunning: Bool { process != nil }

    package var state: State {
        if let process { return process.isPaused ? .paused : .running }
        return shouldRun && Files.text(endFile) != ClusterNode.stoppedByFault ? .killed : .stopped
    }

    /// Whether a command has stopped or killed the node, as opposed to a fault or a crash.
    var wasStoppedByCommand: Bool { Files.exists(endFile) && Files.text(endFile) != ClusterNode.stoppedByFault }
    /// Whether the node has been started, and has not been asked to stop since.
    var shouldRun: Bool { Files.exists(directory + "/pid") && Files.text(endFile) != "stop\n" }

    /// Whether the node has been told to stop. It may still be running.
    var isEnding: Bool { Files.exists(endFile) }

    private var hasCrashed: Bool {
        guard Files.exists(directory + "/pid"), !isRemoved, !isEnding, !Files.exists(killFile) else { return false }
        return !isRunning
    }

    /// Whether the node has ever exited without being stopped by a command or a fault.
    package var hasEverCrashed: Bool {
        var found = Files.exists(crashFile)
        try? Files.exclusively(in: directory) { () throws(LocalFailure) in found = found || hasCrashed }
        return found
    }

    /// Records that a fault kills the node. Errors are ignored, because a kill has to work on a full disk too.
    func recordKill() { if isRunning { try? Files.write("", to: killFile) } }

    var hasRunSinceBoot: Bool {
        var uptime = timespec()
        clock_gettime(CLOCK_BOOTTIME, &uptime)
        return Files.status(directory + "/pid").map { $0.st_mtim.tv_sec >= time(nil) - uptime.tv_sec } ?? false
    }

    package func requireProcessID() throws(LocalFailure) -> Int32 {
        guard let id = processID else { throw .failed("node \(number) is not running") }
        return id
    }

    package func send(_ signal: Int32) throws(LocalFailure) { try process?.send(signal, as: "node \(number)") }

    /// Sends SIGSTOP, and waits until the process is paused.
    package func pause() throws(LocalFailure) {
        try send(SIGSTOP)
        Interruption.poll(for: .seconds(1)) { process?.isPaused != false }
    }

    /// Starts the node unless it is running, and does not wait until it is ready.
    package func launch() throws(LocalFailure) { try Files.exclusively(in: directory, launchWhileLocked) }

    private func launchWhileLocked() throws(LocalFailure) {
        if let process {
            guard process.isPaused else { return }
            throw .failed("node \(number) is paused; resume it with \(Invocation.local("node \(number) resume"))")
        }
        guard !isRemoved || !(Files.exists(data + "/store") || disk.hasImage) else {
            let command = Invocation.local("up --nodes \(cluster.members.count + 1)")
            throw .failed("node \(number) was removed from the cluster; to add a node, run \(command)")
        }
        try cluster.requireExecutable()
        try disk.mountWhileLocked()
        try reclaimFiles()
        if hasCrashed { try Files.write("", to: crashFile) }
        try Files.remove(killFile)
        try Files.remove(removalFile)
        try Files.remove(endFile)
        try awaitRelease()
        let settings =
            try RelayControl(cluster).settings(forStarting: self) + SyncTime(cluster).settings
            + ClientRelayControl(cluster).settings(forStarting: self)
        var server = Subprocess([cluster.executable, "server", "--config", configuration] + settings)
        server.environment = cluster.environmentOfNodes
        cluster.announce(.repair, "start node \(number)", node: number)
        let id = try server.startDaemon(log: log)
        try Files.write("\(id)\n", to: directory + "/pid")
        // Until the new process has its arguments, `isRunning` is false, and the node would seem to have exited.
        Interruption.poll(for: .seconds(10)) { isRunning || ProcessStatus(id) == nil }
    }

    /// Gives files of root, such as those of a new disk image, to the cluster's owner.
    package func reclaimFiles() throws(LocalFailure) {
        guard Privileges.runsAsOwner else { return }
        let paths = [directory, log, data] + Files.names(in: data).map { "\(data)/\($0)" }
        guard paths.contains(where: { Files.status($0)?.st_uid == 0 }) else { return }
        try reclaim(directory, around: disk.otherMounts)
    }

    private func reclaim(_ path: String, around mounts: [String]) throws(LocalFailure) {
        guard let realPath = MountTable.canonical(path), path == directory || !mounts.contains(realPath) else { return }
        let hasMounts = mounts.contains { $0.hasPrefix(realPath + "/") }
        let arguments = (hasMounts ? [] : ["-R"]) + ["-h", "--from=0", "\(geteuid()):\(getegid())", path]
        try Privileges.rootTool("chown", arguments, package: "coreutils").run(to: "return \(path) to its owner")
        for name in hasMounts ? Files.entries(of: path) ?? [] : [] { try reclaim("\(path)/\(name)", around: mounts) }
    }

    /// Like `reclaimFiles`, but only for a node on an image. A file system that the user mounted keeps its owners.
    package func reclaimDisk() throws(LocalFailure) { if disk.isOnImage { try reclaimFiles() } }

    package func start() async throws(LocalFailure) {
        try launch()
        if let remark = try await waitUntilReady() { Output.warn(remark) }
    }

    /// Stops the node gracefully, and waits until it has exited.
    ///
    /// - Parameter isFault: healing then restarts the node.
    package func stop(isFault: Bool = false, announcing text: String? = nil) throws(LocalFailure) {
        try awaitExit(of: try requestStop(isFault: isFault, announcing: text))
    }

    /// - Returns: the process that was asked to stop.
    func requestStop(with signal: Int32 = SIGTERM, isFault: Bool = false, announcing text: String? = nil)
        throws(LocalFailure) -> Int32?
    {
        var id: Int32?
        try Files.exclusively(in: directory) { () throws(LocalFailure) in
            id = processID
            do throws(LocalFailure) {
                try Files.write(isFault ? ClusterNode.stoppedByFault : "stop\n", to: endFile)
            } catch {
                // Ignore the error for SIGKILL: it precedes a deletion, which has to work on a full disk too.
                guard signal == SIGKILL else { throw error }
            }
            if id != nil { cluster.announce(.fault, text ?? "stop node \(number)", node: number) }
            try send(SIGCONT)
            try send(signal)
        }
        return id
    }

    /// - Parameter isFault: healing then restarts the node even if all others are down too.
    package func kill(isFault: Bool) throws(LocalFailure) {
        if isFault { recordKill() } else { try Files.write("kill\n", to: endFile) }
        let id = processID
        try send(SIGKILL)
        Interruption.poll(for: nil) { id == nil || processID != id }
        if !isFault { try awaitRelease() }
    }

    /// Waits for this process and not for the node, because another command may restart the node at once.
    func awaitExit(of id: Int32?) throws(LocalFailure) {
        Interruption.poll(for: nil) { id == nil || processID != id }
        if !isRunning { try awaitRelease() }
    }

    /// Waits for the data directory's lock, which an exited process holds until its last write has returned.
    package func awaitRelease() throws(LocalFailure) {
        let file = open(data + "/lock", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return }
        defer { close(file) }
        guard Interruption.poll(for: .seconds(10), until: { flock(file, LOCK_SH | LOCK_NB) == 0 }) else {
            throw .failed("\(data) is still in use")
        }
    }

    // MARK: Readiness

    package func client(timeout seconds: Int) -> ManagementClient { cluster.client(of: [self], timeout: seconds) }

    /// Returns nil if the node is ready, and otherwise why it is not.
    package func notReadyReason(timeout seconds: Int) async -> String? {
        do {
            let healthCheck = try await client(timeout: seconds).check(["ready-to-serve-clients"])
            return healthCheck.isOk ? nil : healthCheck.reason
        } catch {
            return error.description
        }
    }

    /// - Returns: a remark if the node serves clients, but will never be fully ready.
    package func waitUntilReady() async throws(LocalFailure) -> String? {
        let seconds = Invocation.variable("WARREN_START_TIMEOUT").flatMap { UInt32($0) } ?? 60
        let limit = Interval.seconds(UInt64(seconds))
        let began = Instant.current
        var deadline = began + limit
        var progress = ""
        while let reason = await notReadyReason(timeout: 10) {
            // Poll, because a node that re-executes itself has no arguments for a moment.
            guard Interruption.poll(for: .milliseconds(200), until: { isRunning }) else {
                throw .notReady("node \(number) exited during startup; see \(log)", log: Files.tail(log, lines: 5))
            }
            // Extend the deadline while a node that has lost its data reports progress in restoring its queues.
            if reason.contains(" rejoin") && reason != progress {
                deadline = Instant.current + limit
                progress = reason
            }
            if reason.contains(ClusterNode.nonVoterReason) { return "node \(number) serves clients, but \(reason)" }
            guard Instant.current < deadline else {
                throw .notReady("node \(number) is not ready: \(reason); see \(log)", log: Files.tail(log, lines: 5))
            }
            try Interruption.wait(.milliseconds(Instant.current - began < .seconds(1) ? 25 : 100))
        }
        try ClientRelayControl(cluster).openPorts()
        return nil
    }
}
