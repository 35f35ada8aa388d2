import Foundation
import Primitives

/// A program to run, without a shell.
package struct Subprocess: Sendable {
    package enum Attachment {
        /// The child shares this program's terminal, and gets its Ctrl-C.
        case foreground
        /// The child does not get Ctrl-C, so that it can finish a step or a clean-up.
        case ownGroup
        /// The child outlives this program and its terminal.
        case daemon
    }

    /// `POSIX_SPAWN_SETSID`, which Glibc's module does not export.
    private static let newSession: Int32 = 0x80

    let arguments: [String]
    package var environment = ProcessInfo.processInfo.environment
    /// Whether the child can regain root when this program runs under `sudo`; see ``Privileges``.
    package var keepsRoot = false

    package init(_ arguments: [String]) { self.arguments = arguments }

    /// - Parameters:
    ///   - input: standard input; nil for /dev/null, or for this program's input in the foreground.
    ///   - output: standard output and standard error; nil for those of this program.
    package func start(
        _ attachment: Attachment, input: Int32? = nil, output: Int32? = nil
    ) throws(LocalFailure) -> Int32 {
        guard let program = arguments.first else { throw .failed("no command was given") }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        if let input {
            posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
        } else if attachment != .foreground {
            posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        }
        if let output {
            posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO)
            posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO)
        }
        // Close inherited descriptors: a daemon that kept a caller's pipe open would keep that caller waiting.
        for file in Files.names(in: "/proc/self/fd").compactMap({ Int32($0) }) where file > STDERR_FILENO {
            posix_spawn_file_actions_addclose(&actions, file)
        }
        var attributes = spawnAttributes(for: attachment)
        defer { posix_spawnattr_destroy(&attributes) }
        let command = keepsRoot ? arguments : Privileges.commandAsOwner(arguments)
        let words = command.map { strdup($0) } + [nil]
        let variables = environment.map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for text in words + variables { free(text) } }
        // Start daemons with SIGHUP ignored, because it would kill a node that has not installed its handler yet.
        var ignoring = sigaction()
        var previous = sigaction()
        ignoring.__sigaction_handler.sa_handler = SIG_IGN
        if attachment == .daemon { sigaction(SIGHUP, &ignoring, &previous) }
        defer { if attachment == .daemon { sigaction(SIGHUP, &previous, nil) } }
        var child: pid_t = 0
        let failure = posix_spawnp(&child, command[0], &actions, &attributes, words, variables)
        guard failure == 0 else { throw .system("run \(program)", failure) }
        return child
    }

    private func spawnAttributes(for attachment: Attachment) -> posix_spawnattr_t {
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        for number in [SIGINT, SIGTERM, SIGPIPE] { sigaddset(&signals, number) }
        posix_spawnattr_setsigdefault(&attributes, &signals)
        let group = attachment == .daemon ? Self.newSession : attachment == .ownGroup ? POSIX_SPAWN_SETPGROUP : 0
        let reset = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_RESETIDS | reset | group))
        return attributes
    }

    /// Starts the program as a daemon whose output is appended to a file.
    func startDaemon(log: String) throws(LocalFailure) -> pid_t {
        let file = Glibc.open(log, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o666)
        guard file >= 0 else { throw .system("write \(log)") }
        defer { close(file) }
        return try start(.daemon, output: file)
    }

    func open() throws(LocalFailure) -> PipedProcess {
        var input: [Int32] = [-1, -1]
        var output: [Int32] = [-1, -1]
        defer { for end in input + output where end >= 0 { close(end) } }
        guard pipe(&input) == 0, pipe(&output) == 0 else { throw .system("create a pipe") }
        signal(SIGPIPE, SIG_IGN)
        let id = try start(.ownGroup, input: input[0], output: output[1])
        // Remove these ends from the arrays, so that the `defer` does not close them.
        return PipedProcess(id: id, input: input.removeLast(), output: output.removeFirst())
    }

    func run() throws(LocalFailure) -> PipedProcess.Result { try open().finish() }

    /// Ends a child and its descendants with SIGTERM, and with SIGKILL after five seconds.
    ///
    /// - Parameter variable: a `NAME=value` entry of only the child's environment, which identifies orphaned
    ///   descendants.
    package static func terminate(_ child: Int32, markedBy variable: String?) {
        let family = ProcessStatus.family(of: child, orWith: variable)
        var remaining: [ProcessStatus] { family.compactMap { ProcessStatus(identity: $0.identity) } }
        for process in family { kill(process.id, SIGTERM) }
        Interruption.poll(for: .seconds(5)) { remaining.isEmpty }
        for process in remaining + ProcessStatus.family(of: child, orWith: variable) { kill(process.id, SIGKILL) }
    }

    /// Returns the exit status of a child as a shell reports it, or nil if it is still running.
    package static func status(of child: Int32, waits: Bool) -> Int32? {
        var status: Int32 = 0
        var result: pid_t
        repeat { result = waitpid(child, &status, waits ? 0 : WNOHANG) } while result < 0 && errno == EINTR
        guard result != 0 else { return nil }
        let signal = status & 0x7f
        return signal == 0 ? status >> 8 & 0xff : 128 + signal
    }
}

/// A child process with pipes to its input and from its output.
struct PipedProcess {
    struct Result {
        let status: Int32
        let output: String

        var lastLine: String { output.split(separator: "\n").last.map(String.init) ?? "exit status \(status)" }
    }

    let id: Int32
    let input: Int32
    let output: Int32

    func send(_ text: String) { Files.write(Array(text.utf8), to: input) }

    /// Closes the child's input and waits for its exit. Call exactly once.
    func finish() -> Result {
        close(input)
        defer { close(output) }
        let text = String(decoding: Files.bytes(from: output) ?? [], as: UTF8.self)
        return Result(status: Subprocess.status(of: id, waits: true) ?? 1, output: text)
    }
}
