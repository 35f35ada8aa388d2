package import Bench

/// A child process that injects a fault on demand. It prepares the fault and prints `armed`. When it reads a line, it
/// injects the fault and prints `struck`. At EOF it undoes the fault and exits with 0, even if the probe was killed.
///
/// Its methods throw `faultFailed`, with the command's last line of output.
package struct ArmedCommand: Sendable {
    private let command: ChildCommand

    /// Starts the command and waits until it is armed.
    package static func arm(_ arguments: [String]) async throws -> ArmedCommand {
        let armed = ArmedCommand(command: try ChildCommand(arguments))
        do { try await armed.wait(for: "armed", seconds: 60) } catch {
            try? await armed.end()
            throw error
        }
        return armed
    }

    /// Triggers the fault by writing a line to an empty pipe, which takes microseconds.
    package func inject() throws(BenchError) {
        guard command.send("strike\n") else { throw .faultFailed("the fault command has exited: \(command.lastLine)") }
    }

    /// Waits until the command reports that it has injected the fault.
    package func confirm() async throws { try await wait(for: "struck", seconds: 10) }

    /// Undoes the fault and waits for the command to exit, unless it has.
    package func end() async throws {
        guard command.hasInput else { return }
        try await command.finish(within: 60)
        guard command.status == 0 else { throw BenchError.faultFailed("the fault was not undone: \(command.lastLine)") }
    }

    private func wait(for word: Substring, seconds: Double) async throws {
        if try await command.read(for: seconds, until: { command.lines.contains(word) }) { return }
        throw BenchError.faultFailed("the fault command did not print '\(word)': \(command.lastLine)")
    }
}
