import Bench
@preconcurrency import Glibc
import NIOPosix
import Primitives

/// A command run to its end, with what it printed.
package struct ChildCommand: Sendable {
    /// The exit status, or 128 plus the signal number if the command was killed.
    package let status: Int32
    /// Standard output and standard error.
    package let output: String

    private static let maximumOutput = 1 << 20
    /// Descriptors below this are closed in the child, so that its descendants do not keep our sockets open.
    private static let firstUnlikelyDescriptor: Int32 = 1024

    /// Runs `arguments`, the first of which is looked up on the PATH, without a shell. It is killed after `seconds`.
    ///
    /// - Throws: `commandFailed` when it cannot be started.
    package static func run(_ arguments: [String], seconds: Double = 120) async throws -> ChildCommand {
        try await NIOThreadPool.singleton.runIfActive { try runBlocking(arguments, seconds: seconds) }
    }

    private static func runBlocking(_ arguments: [String], seconds: Double) throws(BenchError) -> ChildCommand {
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw .commandFailed("cannot create a pipe: \(errorText(errno))") }
        defer { close(ends[0]) }
        let started = Result { () throws(BenchError) in try spawn(arguments, output: ends[1]) }
        // Close our copy of the write end, so that the command's exit causes EOF.
        close(ends[1])
        return collect(try started.get(), from: ends[0], deadline: .now() + Interval(inSeconds: seconds))
    }

    /// Starts a command with these pipe ends; its input is empty if `input` is nil. The command has its own process
    /// group, so Ctrl-C reaches only the probe, which then ends its commands.
    static func spawn(_ arguments: [String], input: Int32? = nil, output: Int32) throws(BenchError) -> pid_t {
        guard let program = arguments.first else { throw .commandFailed("no command was given") }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // Under sudo, the probe acts as the owner of the local cluster, while its commands may need root.
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_RESETIDS))
        posix_spawnattr_setpgroup(&attributes, 0)
        if let input {
            posix_spawn_file_actions_adddup2(&actions, input, 0)
        } else {
            posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        }
        posix_spawn_file_actions_adddup2(&actions, output, 1)
        posix_spawn_file_actions_adddup2(&actions, output, 2)
        for descriptor in 3..<firstUnlikelyDescriptor { posix_spawn_file_actions_addclose(&actions, descriptor) }
        var words: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) }
        words.append(nil)
        defer { for word in words { free(word) } }
        var child: pid_t = 0
        let failure = posix_spawnp(&child, program, &actions, &attributes, words, environ)
        guard failure == 0 else { throw .commandFailed("cannot run \(program): \(errorText(failure))") }
        return child
    }

    /// Reads until the command exits. It does not wait for EOF, because a background process may hold the pipe open.
    private static func collect(_ child: pid_t, from end: Int32, deadline: Instant) -> ChildCommand {
        var output: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4096)
        var status: Int32 = 0
        var isOpen = true
        var hasEnded = false
        while true {
            var descriptor = pollfd(fd: isOpen ? end : -1, events: Int16(POLLIN), revents: 0)
            if poll(&descriptor, 1, hasEnded ? 0 : 20) > 0 {
                let count = read(end, &chunk, chunk.count)
                if count <= 0 { isOpen = false } else if output.count < maximumOutput { output += chunk[..<count] }
                continue
            }
            if hasEnded { break }
            hasEnded = waitpid(child, &status, WNOHANG) != 0
            if !hasEnded && Instant.now() > deadline { kill(child, SIGKILL) }
        }
        let signal = status & 0x7f
        return ChildCommand(
            status: signal == 0 ? status >> 8 & 0xff : 128 + signal, output: String(decoding: output, as: UTF8.self))
    }

    /// The last non-empty line, for error messages.
    package var lastLine: String {
        output.split(separator: "\n").last.map(String.init) ?? "the command printed nothing"
    }
}
