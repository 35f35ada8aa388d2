import ArgumentParser
import Glibc
import LocalCluster

/// A command that acts on the local cluster. Exit codes: 0 done, 1 it could not act, 64 usage, and 128 plus the number
/// of the signal that interrupted it.
protocol LocalSubcommand: AsyncParsableCommand {
    func run(on cluster: Cluster) async throws
}

extension LocalSubcommand {
    func run() async throws { try await reportingLocalFailures { try await run(on: try Cluster.current()) } }
}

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
