import ArgumentParser
import Glibc
import LocalCluster

/// A command that acts on the local cluster. Exit codes: 0 done, 1 it could not act, 64 usage, and 128 plus the number
/// of the signal that interrupted it.
protocol LocalSubcommand: AsyncParsableCommand {
    /// Whether the command breaks the cluster.
    var isFault: Bool { get }

    func run(on cluster: Cluster) async throws
}

extension LocalSubcommand {
    var isFault: Bool { ChaosCommands.faults.contains { $0 == Self.self } }

    func run() async throws {
        try await reportingLocalFailures {
            let cluster = try Cluster.current()
            if isFault, let parent = cluster.measurements.first, parent.isParent, !parent.injectsFaults {
                guard parent.isOfCluster else {
                    throw LocalFailure.failed(
                        "this would break the local cluster, but 'warren measure' is measuring another one; use that "
                            + "cluster's own commands, and name each fault with 'warren chaos mark'")
                }
                Output.isQuiet = true
            }
            try await run(on: cluster)
        }
    }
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
