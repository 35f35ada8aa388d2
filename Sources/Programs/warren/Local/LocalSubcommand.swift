import ArgumentParser
import Glibc
import LocalCluster
import Primitives

/// A command that acts on the local cluster. Exit codes: 0 done, 1 it could not act, 64 usage, and 128 plus the number
/// of the signal that interrupted it.
protocol LocalSubcommand: AsyncParsableCommand {
    func run(on cluster: Cluster) async throws
}

extension LocalSubcommand {
    func run() async throws { try await reportingLocalFailures { try await run(on: try Cluster.current()) } }
}

/// Turns a failure of the local cluster into one line and an exit code.
func reportingLocalFailures<Value>(_ body: () async throws -> Value) async throws -> Value {
    do {
        return try await body()
    } catch LocalFailure.interrupted(let signal) {
        throw ExitCode(signal == SIGINT ? 130 : 143)
    } catch let error as LocalFailure {
        Output.report(error)
        throw ExitCode.failure
    }
}

/// The duration of a fault.
struct Seconds: ExpressibleByArgument, CustomStringConvertible {
    let interval: Interval
    /// The argument as the user typed it.
    let description: String

    init?(argument: String) {
        guard let value = Double(argument), (0.001..<1e10).contains(value) else { return nil }
        interval = Interval(nanoseconds: UInt64(value * 1e9))
        description = argument
    }
}
