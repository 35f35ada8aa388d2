import Gateway
import GatewayHost
import Logging
import Topology

/// Logs stored patterns that do not compile on this node. They match nothing, which would otherwise go unnoticed.
struct PatternWatch {
    private static let interval = Duration.seconds(2)

    let view: NodeView
    let logger: Logger

    /// Runs until the task is cancelled.
    func run() async throws {
        var generation: UInt64?
        var loggedPatterns: Set<String> = []
        while true {
            if let topology = try? await view.read({ $0.topology }), topology.generation != generation {
                generation = topology.generation
                let broken = topology.brokenPatterns
                for pattern in broken where !loggedPatterns.contains(pattern) {
                    logger.error("the pattern \(pattern) does not compile on this node and matches nothing")
                }
                loggedPatterns = Set(broken)
            }
            try await Task.sleep(for: PatternWatch.interval)
        }
    }
}
