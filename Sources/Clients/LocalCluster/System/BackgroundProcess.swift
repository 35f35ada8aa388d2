import Glibc
import Primitives

/// A helper of a cluster that is this program again, such as its relay.
package struct BackgroundProcess {
    let name: String
    /// The path of its files without their extensions.
    let stem: String

    package var log: String { stem + ".log" }
    var process: ProcessStatus? { ProcessStatus(identity: Files.text(stem + ".pid")) }
    package var isRunning: Bool { process != nil }

    /// Whether this program has not been replaced or lost its cluster.
    package var isThisProcess: Bool { process?.id == getpid() }

    package func start(_ arguments: [String], in cluster: Cluster) throws(LocalFailure) {
        var command = Subprocess([Invocation.executable] + arguments)
        command.environment.merge(cluster.variables) { $1 }
        let id = try command.startDaemon(log: log)
        guard let status = ProcessStatus(id) else { throw .failed("\(name) exited at once; see \(log)") }
        try Files.write(status.identity + "\n", to: stem + ".pid")
    }

    /// Waits until it has exited and its ports are free.
    package func stop() throws(LocalFailure) {
        if let process {
            try process.send(SIGTERM, as: name)
            Interruption.poll(for: .seconds(15)) { !process.hasThreads }
            try self.process?.send(SIGKILL, as: name)
        }
        try Files.remove(stem + ".pid")
    }
}
