import Bench
@preconcurrency import Glibc
import LocalCluster
import NIOPosix
import Primitives

/// A command that runs without a shell, with pipes to its input and from its output. Not safe for concurrent use.
package final class ChildCommand: @unchecked Sendable {
    private static let maximumOutput = 1 << 20

    private let process: PipedProcess
    private(set) var hasInput = true
    private var received: [UInt8] = []
    /// The exit status, or 128 plus the signal number if the command was killed; nil while it runs.
    package private(set) var status: Int32?

    /// `arguments[0]` is looked up on the PATH.
    ///
    /// - Throws: `commandFailed`.
    init(_ arguments: [String]) throws(BenchError) {
        var command = Subprocess(arguments)
        // Under sudo, the probe drops to the user who owns the local cluster, but its commands may still need root.
        command.keepsRoot = true
        // SIGPIPE stays ignored, so that a command can undo its fault after the probe was killed.
        command.inheritsSignals = true
        do { process = try command.open() } catch { throw .commandFailed(error.description) }
    }

    deinit {
        if hasInput { close(process.input) }
        close(process.output)
    }

    /// Runs a command to its end, and kills it after `seconds`.
    package static func run(_ arguments: [String], seconds: Double = 120) async throws -> ChildCommand {
        let command = try ChildCommand(arguments)
        try await command.finish(within: seconds)
        return command
    }

    package var output: String { String(decoding: received, as: UTF8.self) }
    var lines: [Substring] { output.split(separator: "\n") }
    package var lastLine: String { lines.last.map(String.init) ?? "the command printed nothing" }

    func send(_ line: String) -> Bool { hasInput && write(process.input, line, line.utf8.count) == line.utf8.count }

    /// Ends the command's input and waits for its exit, and kills it after `seconds`.
    func finish(within seconds: Double) async throws {
        if exchange(&hasInput, with: false) { close(process.input) }
        while try await !read(for: seconds, until: { self.status != nil }) { kill(process.id, SIGKILL) }
    }

    /// Collects output until a condition holds, and returns false if the command or the time has ended first. It does
    /// not wait for EOF, because a background process may hold the pipe open.
    func read(for seconds: Double, until condition: @escaping @Sendable () -> Bool) async throws -> Bool {
        let deadline = Instant.now() + Interval(inSeconds: seconds)
        // In a task of its own, because a command must be reaped even if the run was cancelled.
        return try await Task { [self] in
            try await NIOThreadPool.singleton.runIfActive { [self] in
                var (chunk, isOpen) = ([UInt8](repeating: 0, count: 1 << 16), true)
                while !condition() && status == nil && .now() < deadline {
                    // After the exit, one read takes all that the pipe holds.
                    status = Subprocess.status(of: process.id, waits: false)
                    var descriptor = pollfd(fd: isOpen ? process.output : -1, events: Int16(POLLIN), revents: 0)
                    guard poll(&descriptor, 1, status == nil ? 5 : 0) > 0 else { continue }
                    let count = Glibc.read(process.output, &chunk, chunk.count)
                    if count <= 0 {
                        isOpen = false
                    } else if received.count < Self.maximumOutput {
                        received += chunk[..<count]
                    }
                }
                return condition()
            }
        }.value
    }
}
