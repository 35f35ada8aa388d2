package import Bench
@preconcurrency import Glibc
import LocalCluster
import NIOPosix
import Primitives

/// A child process that injects a fault on demand. It prepares the fault and prints `armed`. When it reads a line, it
/// injects the fault and prints `struck`. At EOF it undoes the fault and exits with 0, even if the probe was killed.
///
/// Not safe for concurrent use.
package final class ArmedCommand: @unchecked Sendable {
    private let child: pid_t
    /// The pipe to the command's standard input; -1 once closed.
    private var input: Int32
    private let output: Int32
    private var received: [UInt8] = []
    private var isAtEOF = false

    private static let armTimeout = Interval.seconds(60)
    private static let injectionTimeout = Interval.seconds(10)
    private static let exitTimeout = Interval.seconds(60)

    private init(_ process: PipedProcess) {
        child = process.id
        input = process.input
        output = process.output
    }

    deinit {
        if input >= 0 { close(input) }
        close(output)
    }

    /// Starts the command and waits until it is armed.
    ///
    /// - Throws: `commandFailed` if the command cannot be started, or `faultFailed` with its last line of output.
    package static func arm(_ arguments: [String]) async throws -> ArmedCommand {
        let command = try await NIOThreadPool.singleton.runIfActive { () throws(BenchError) in try start(arguments) }
        do {
            try await command.wait(for: "armed", limit: armTimeout)
        } catch {
            await Task { try? await command.end() }.value
            throw error
        }
        return command
    }

    private static func start(_ arguments: [String]) throws(BenchError) -> ArmedCommand {
        do {
            return ArmedCommand(try Subprocess(forProbe: arguments).open())
        } catch {
            throw .commandFailed(error.description)
        }
    }

    /// Triggers the fault by writing a line to an empty pipe, which takes microseconds.
    ///
    /// - Throws: `faultFailed`.
    package func inject() throws(BenchError) {
        guard input >= 0 && write(input, "strike\n", 7) == 7 else {
            throw .faultFailed("the fault command has exited: \(lastLine)")
        }
    }

    /// Waits until the command reports that it has injected the fault.
    ///
    /// - Throws: `faultFailed`.
    package func confirm() async throws { try await wait(for: "struck", limit: Self.injectionTimeout) }

    /// Undoes the fault and waits for the command to exit. Idempotent.
    ///
    /// - Throws: `faultFailed` if the command fails.
    package func end() async throws {
        guard input >= 0 else { return }
        close(input)
        input = -1
        let status = try await NIOThreadPool.singleton.runIfActive { self.awaitExit() }
        guard status == 0 else { throw BenchError.faultFailed("the fault was not undone: \(lastLine)") }
    }

    // MARK: Output

    private func wait(for word: String, limit: Interval) async throws {
        let found = try await NIOThreadPool.singleton.runIfActive { self.scanOutput(for: word, until: .now() + limit) }
        guard found else { throw BenchError.faultFailed("the fault command did not print '\(word)': \(lastLine)") }
    }

    private func scanOutput(for word: String, until deadline: Instant) -> Bool {
        while true {
            if text.split(separator: "\n").contains(where: { $0 == word }) { return true }
            if isAtEOF || Instant.now() >= deadline { return false }
            _ = readOutput(milliseconds: 20)
        }
    }

    private func readOutput(milliseconds: Int32) -> Bool {
        var descriptor = pollfd(fd: output, events: Int16(POLLIN), revents: 0)
        guard poll(&descriptor, 1, milliseconds) > 0 else { return false }
        var chunk = [UInt8](repeating: 0, count: 4096)
        let count = read(output, &chunk, chunk.count)
        if count > 0 { received += chunk[..<count] } else { isAtEOF = true }
        return count > 0
    }

    private func awaitExit() -> Int32 {
        let deadline = Instant.now() + Self.exitTimeout
        var status: Int32 = 0
        while waitpid(child, &status, WNOHANG) == 0 {
            if Instant.now() >= deadline { kill(child, SIGKILL) }
            if isAtEOF { usleep(2_000) } else { _ = readOutput(milliseconds: 2) }
        }
        while !isAtEOF && readOutput(milliseconds: 0) {}
        return status
    }

    private var text: String { String(decoding: received, as: UTF8.self) }

    private var lastLine: String { text.split(separator: "\n").last.map(String.init) ?? "the command printed nothing" }
}
