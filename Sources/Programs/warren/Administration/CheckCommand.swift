import ArgumentParser
import ManagementClient

struct CheckCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Runs one health check on a node.",
        discussion: """
            alive   The node responds.
            ready   The node can serve clients and has restored any data that it lost.
            quorum  Every queue has a leader and would keep its majority without this node.
            alarms  No memory or disk alarm is active.
            ports   Every configured listener is open.
            config  No listener is closed, and no setting is ignored.

            The exit status is 0 if the check passes, 1 if it fails, and 69 if the node is unreachable. A failed check \
            prints the reason. During a rolling restart, wait for 'ready' on the restarted node, then for 'quorum' \
            on the next one.
            """)

    enum Check: String, ExpressibleByArgument, CaseIterable {
        case alive, ready, quorum, alarms, ports, config
    }

    @OptionGroup var connection: NodeOptions

    @Argument(help: "The check to run.")
    var check: Check

    var effect: CommandEffect { .healthCheck }
    var concernsOneNode: Bool { true }
    /// The timeout is short, because health checks are repeated.
    var silenceLimit: Duration { .seconds(10) }

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        for path in try await paths(client) {
            let result: (isOk: Bool, reason: String)
            do {
                result = try await client.check(path)
            } catch .unauthorized where check == .quorum {
                // The check without a login gives the same verdict, but does not name the queues.
                result = try await client.check(["quorum"])
            }
            // A drained node counts as alive, so that a liveness probe does not restart it.
            guard result.isOk || check == .alive else {
                printError(result.reason)
                return false
            }
        }
        print("ok")
        return true
    }

    private func paths(_ client: ManagementClient) async throws(ManagementFailure) -> [[String]] {
        switch check {
        case .alive: [["is-in-service"]]
        case .ready: [["ready-to-serve-clients"]]
        case .quorum: [["quorum-queues-without-elected-leaders", "all-vhosts"], ["node-is-quorum-critical"]]
        case .alarms: [["alarms"]]
        case .ports: try await client.listenerPorts().map { ["port-listener", "\($0)"] } + [["listeners"]]
        case .config: [["configuration"]]
        }
    }
}
