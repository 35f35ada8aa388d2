import Glibc
import Primitives

/// A helper process of a cluster, such as its relay, which runs this same executable.
package struct BackgroundProcess {
    let name: String
    /// The path of its log and PID files, without the extension.
    let stem: String

    package var log: String { stem + ".log" }
    var process: ProcessStatus? { ProcessStatus(identity: Files.text(stem + ".pid")) }
    package var isRunning: Bool { process != nil }

    /// Whether the PID file names the current process. It does not after a replacement or the cluster's deletion.
    package var isThisProcess: Bool { process?.id == getpid() }

    package func start(_ arguments: [String], in cluster: Cluster) throws(LocalFailure) {
        var command = Subprocess([Invocation.executable] + arguments)
        command.environment.merge(cluster.variables) { $1 }
        let id = try command.startDaemon(log: log)
        guard let status = ProcessStatus(id) else { throw .failed("\(name) exited at once; see \(log)") }
        try Files.write(status.identity + "\n", to: stem + ".pid")
    }

    /// Stops the process, and waits until it has exited and its ports are free.
    package func stop() throws(LocalFailure) {
        if let process {
            try process.send(SIGTERM, as: name)
            Interruption.poll(for: .seconds(15)) { !process.hasThreads }
            try self.process?.send(SIGKILL, as: name)
        }
        try Files.remove(stem + ".pid")
    }
}
