import ArgumentParser
import Bench
import Foundation
import LocalCluster
import Primitives

/// The user's fault-injection command, which `warren measure` runs.
struct ChaosScript {
    enum Outcome: Equatable { case exited(Int32), timeIsUp, interrupted }

    let command: [String]
    let cluster: Cluster

    static func checkProgram(of command: [String]) throws {
        guard let program = command.first, program != "warren" else { return }
        let path = (Invocation.variable("PATH") ?? "/usr/bin:/bin").split(
            separator: ":", omittingEmptySubsequences: false)
        let candidatePaths = program.contains("/") ? [program] : path.map { "\($0.isEmpty ? "." : $0)/\(program)" }
        guard !candidatePaths.contains(where: { access($0, X_OK) == 0 }) else { return }
        let hint =
            !Files.exists(program)
            ? "there is no such program" : program.contains("/") ? "it is not executable" : "write ./\(program)"
        throw ValidationError("cannot run '\(program)': \(hint)")
    }

    /// Runs the command, in which `warren` is this executable.
    func run(on queue: String, until deadline: Instant) async -> Outcome {
        let binDirectory = FileManager.default.temporaryDirectory.appending(path: "warren-\(UUID())").path
        defer { try? FileManager.default.removeItem(atPath: binDirectory) }
        var process = Subprocess(command[0] == "warren" ? [Invocation.executable] + command.dropFirst() : command)
        process.keepsRoot = true
        // A later command of the script may run as the cluster's owner, so others must be able to enter the directory.
        if mkdir(binDirectory, 0o755) == 0, symlink(Invocation.executable, binDirectory + "/warren") == 0 {
            process.environment["PATH"] = binDirectory + ":" + (process.environment["PATH"] ?? "/usr/bin:/bin")
        }
        process.environment["WARREN_CLUSTER_DIR"] = cluster.directory
        // Nodes would take a `WARREN_` variable for a setting.
        process.environment["MEASURED_QUEUE"] = queue
        let child: pid_t
        do {
            child = try process.start(.foreground)
        } catch {
            Output.report(error)
            return .exited(127)
        }
        var deadline = deadline
        var isInterrupted = false
        while Instant.now() < deadline {
            let status = Subprocess.status(of: child, waits: false)
            if let signal = Interruption.take() {
                // A terminal sends Ctrl-C to the script too, which gets some time for its own clean-up.
                let isAtTerminal = [STDIN_FILENO, STDERR_FILENO].contains { tcgetpgrp($0) == getpgrp() }
                deadline =
                    isInterrupted || signal != SIGINT || !isAtTerminal ? .zero : min(deadline, .now() + .seconds(10))
                isInterrupted = true
            }
            if let status { return isInterrupted ? .interrupted : .exited(status) }
            try? await Task.sleep(for: .milliseconds(20))
        }
        // The script's orphaned processes are left alone, because they include the nodes that it restarted.
        Subprocess.terminate(child, markedBy: nil)
        _ = Subprocess.status(of: child, waits: false)
        return isInterrupted ? .interrupted : .timeIsUp
    }
}
