package import Bench
import Glibc
import Subprocess
import Synchronization
import SystemPackage

/// A child process that injects a fault on demand. It prepares the fault and prints `armed`. When it reads a line, it
/// injects the fault and prints `struck`. At EOF it undoes the fault and exits with 0, even if the probe was killed.
///
/// Its methods throw `faultFailed`, with the command's last line of output.
package final class ArmedCommand: Sendable {
    private struct State {
        var input: FileDescriptor?
        var lines: [Substring] = []
        var hasExited = false
        var task: Task<ChildCommand, any Error>?
    }

    private let state = Mutex(State())

    private var lastLine: Substring { state.withLock { $0.lines.last } ?? "the command printed nothing" }

    /// Starts the command and waits until it is armed.
    package static func arm(_ arguments: [String]) async throws -> ArmedCommand {
        let (armed, pipe) = (ArmedCommand(), try FileDescriptor.pipe())
        signal(SIGPIPE, SIG_IGN)
        armed.state.withLock { $0.input = pipe.writeEnd }
        let task = Task {
            defer { armed.state.withLock { $0.hasExited = true } }
            // With SIGPIPE ignored, the command can undo its fault after the probe was killed.
            return try await ChildCommand.run(
                ["/bin/sh", "-c", #"trap '' PIPE; exec "$@""#, "sh"] + arguments,
                input: .fileDescriptor(pipe.readEnd, closeAfterSpawningProcess: true)
            ) {
                try await poll(seconds: 86_400) { armed.state.withLock { $0.input == nil } }
                try await pause(seconds: 60)
            } onOutput: { output in
                armed.state.withLock { $0.lines = output.split(separator: "\n") }
            }
        }
        armed.state.withLock { $0.task = task }
        do { try await armed.wait(for: "armed", seconds: 60) } catch {
            try? await armed.end()
            throw error
        }
        return armed
    }

    /// Triggers the fault by writing a line to an empty pipe, which takes microseconds.
    package func inject() throws(BenchError) {
        guard state.withLock({ try? $0.input?.writeAll("strike\n".utf8) }) != nil else {
            throw .faultFailed("the fault command has exited: \(lastLine)")
        }
    }

    /// Waits until the command reports that it has injected the fault.
    package func confirm() async throws { try await wait(for: "struck", seconds: 10) }

    /// Undoes the fault and waits for the command to exit, unless it has.
    package func end() async throws {
        guard case (let input?, let task?) = state.withLock({ ($0.input.take(), $0.task) }) else { return }
        try input.close()
        guard try await task.value.status == 0 else {
            throw BenchError.faultFailed("the fault was not undone: \(lastLine)")
        }
    }

    private func wait(for word: Substring, seconds: Double) async throws {
        try await poll(seconds: seconds) { state.withLock { $0.lines.contains(word) || $0.hasExited } }
        if state.withLock({ $0.lines.contains(word) }) { return }
        throw BenchError.faultFailed("the fault command did not print '\(word)': \(lastLine)")
    }
}
