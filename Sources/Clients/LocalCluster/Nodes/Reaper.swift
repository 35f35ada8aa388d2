import Glibc
import Primitives

/// A process that ends a temporary cluster if its owner is killed, as by the timeout of a CI job.
package struct Reaper {
    /// Marks worker processes with the cluster's directory, because the signals of a CI job do not reach them.
    package static let workerVariable = "WARREN_CHAOS_WORKER"

    private let id: Int32

    /// Starts the reaper with a pipe that only this process keeps open, so that the reaper sees EOF when it exits.
    package init(of cluster: Cluster, keepsData: Bool) throws(LocalFailure) {
        var pipeEnds: [Int32] = [-1, -1]
        let devNull = open("/dev/null", O_WRONLY | O_CLOEXEC)
        defer { close(devNull) }
        guard devNull >= 0, pipe(&pipeEnds) == 0 else { throw .system("create a pipe") }
        defer { close(pipeEnds[0]) }
        _ = fcntl(pipeEnds[1], F_SETFD, FD_CLOEXEC)
        var command = Subprocess([Invocation.executable, "local", "reap"] + (keepsData ? ["--keep"] : []))
        command.keepsRoot = true
        command.environment.merge(cluster.variables) { $1 }
        id = try command.start(.daemon, input: pipeEnds[0], output: devNull)
    }

    package func dismiss() {
        kill(id, SIGKILL)
        _ = Subprocess.status(of: id, waits: true)
    }

    /// - Parameter keepsLogs: leaves the directory with the nodes' logs and the clients' journal.
    package static func end(_ cluster: Cluster, keepsData: Bool, keepsLogs: Bool = false) async throws(LocalFailure) {
        guard !keepsData else { return try await Shutdown(cluster).stop() }
        for node in cluster.configuredNodes where keepsLogs {
            rename(node.log, "\(cluster.directory)/\(node.name).log")
        }
        do {
            _ = try await Shutdown(cluster).erase()
        } catch {
            // Stop the nodes even if their files cannot be deleted.
            try? await Shutdown(cluster).stop()
            throw error
        }
        try Files.removeTree(keepsLogs ? cluster.temporaryMarker : cluster.directory)
    }

    /// The reaper's main function. It cleans up several times, because a fault command may still be running.
    package static func serve(_ cluster: Cluster, keepsData: Bool) async throws(LocalFailure) {
        guard Files.exists(cluster.temporaryMarker) else { throw .failed("\(cluster.directory) is not temporary") }
        while try Interruption.awaitLine() {}
        Subprocess.terminate(.max, markedBy: "\(workerVariable)=\(cluster.directory)")
        for _ in 0..<5 {
            Interruption.sleep(.milliseconds(500))
            if Files.exists(cluster.directory) { try? await end(cluster, keepsData: keepsData) }
        }
    }
}
