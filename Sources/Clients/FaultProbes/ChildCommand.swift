import Bench
@preconcurrency import Glibc
import LocalCluster
import NIOPosix
import Primitives

/// The exit status and output of a command that has finished.
package struct ChildCommand: Sendable {
    /// The exit status, or 128 plus the signal number if the command was killed.
    package let status: Int32
    package let output: String

    private static let maximumOutput = 1 << 20

    /// Runs a command without a shell, and kills it after `seconds`. `arguments[0]` is looked up on the PATH.
    ///
    /// - Throws: `commandFailed` if the command cannot be started.
    package static func run(_ arguments: [String], seconds: Double = 120) async throws -> ChildCommand {
        try await NIOThreadPool.singleton.runIfActive { try runBlocking(arguments, seconds: seconds) }
    }

    private static func runBlocking(_ arguments: [String], seconds: Double) throws(BenchError) -> ChildCommand {
        var pipeEnds: [Int32] = [-1, -1]
        guard pipe(&pipeEnds) == 0 else { throw .commandFailed("cannot create a pipe: \(errorText(errno))") }
        defer { close(pipeEnds[0]) }
        let startResult = Result { try Subprocess(forProbe: arguments).start(.ownGroup, output: pipeEnds[1]) }
            .mapError { BenchError.commandFailed("\($0)") }
        // Close our copy of the write end, so that the command's exit causes EOF.
        close(pipeEnds[1])
        return collect(try startResult.get(), from: pipeEnds[0], deadline: .now() + Interval(inSeconds: seconds))
    }

    /// Reads until the command exits. It does not wait for EOF, because a background process may hold the pipe open.
    private static func collect(_ child: pid_t, from end: Int32, deadline: Instant) -> ChildCommand {
        var output: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4096)
        var status: Int32?
        var isOpen = true
        while true {
            var descriptor = pollfd(fd: isOpen ? end : -1, events: Int16(POLLIN), revents: 0)
            if poll(&descriptor, 1, status == nil ? 20 : 0) > 0 {
                let count = read(end, &chunk, chunk.count)
                if count <= 0 { isOpen = false } else if output.count < maximumOutput { output += chunk[..<count] }
                continue
            }
            if let status { return ChildCommand(status: status, output: String(decoding: output, as: UTF8.self)) }
            status = Subprocess.status(of: child, waits: false)
            if status == nil && Instant.now() > deadline { kill(child, SIGKILL) }
        }
    }

    package var lastLine: String {
        output.split(separator: "\n").last.map(String.init) ?? "the command printed nothing"
    }
}

extension Subprocess {
    init(forProbe arguments: [String]) {
        self.init(arguments)
        // Under sudo, the probe drops to the user who owns the local cluster, but its commands may still need root.
        keepsRoot = true
        // SIGPIPE stays ignored, so that a command can undo its fault after the probe was killed.
        inheritsSignals = true
    }
}
