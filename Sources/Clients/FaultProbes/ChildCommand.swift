import Bench
import Glibc
import Subprocess
import SystemPackage

/// The result of a command that has run without a shell.
package struct ChildCommand: Sendable {
    private static let maximumOutput = 1 << 20

    /// The exit status, or 128 plus the signal number if the command was killed.
    package let status: Int32
    /// Standard output and standard error.
    package let output: String

    package var lastLine: String {
        output.split(separator: "\n").last.map(String.init) ?? "the command printed nothing"
    }

    /// Runs a command to its end, and kills it after `seconds`.
    package static func run(_ arguments: [String], seconds: Double = 120) async throws -> ChildCommand {
        // In a task of its own, because a command must finish its step even if the run was cancelled.
        try await Task { try await run(arguments, input: .none, killAfter: { try await pause(seconds: seconds) }) }
            .value
    }

    /// - Parameter onOutput: gets all output so far.
    /// - Throws: `commandFailed`.
    static func run(
        _ arguments: [String], input: some InputProtocol,
        killAfter timeout: @escaping @Sendable () async throws -> Void,
        onOutput: (String) -> Void = { _ in }
    ) async throws -> ChildCommand {
        guard let program = arguments.first else { throw BenchError.commandFailed("no command was given") }
        var options = PlatformOptions()
        options.processGroupID = 0
        // Under sudo, the probe drops to the user who owns the local cluster, but its commands may still need root.
        // `options.userID` is no way to get it: glibc's `setuid` can wait forever in a child of `clone3`.
        let runAs = ["/proc/self/exe", "local", "run-as", "\(getuid())", "\(getgid())", "--"]
        let words = geteuid() == getuid() ? arguments : runAs + arguments
        var (output, timer): (String, Task<Void, any Error>?) = ("", nil)
        defer { timer?.cancel() }
        do {
            let result = try await Subprocess.run(
                words[0].contains("/") ? .path(FilePath(words[0])) : .name(words[0]),
                arguments: Arguments(Array(words.dropFirst())), platformOptions: options, input: input,
                output: .sequence, error: .combinedWithOutput
            ) { execution in
                timer = Task { [process = execution.processIdentifier.value] in
                    try await timeout()
                    kill(process, SIGKILL)
                }
                for try await chunk in execution.standardOutput where output.utf8.count < maximumOutput {
                    output += chunk.withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
                    onOutput(output)
                }
            }
            switch result.terminationStatus {
            case .exited(let code): return ChildCommand(status: code, output: output)
            case .signaled(let signal): return ChildCommand(status: 128 + signal, output: output)
            }
        } catch {
            throw BenchError.commandFailed("cannot run \(program): \(error)")
        }
    }
}
