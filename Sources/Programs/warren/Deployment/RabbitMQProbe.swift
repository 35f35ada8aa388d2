import Gateway
import ManagementClient
import ManagementFormat
import Settings

/// A health check of RabbitMQ's command line tools. Probes have no password, so most need no login.
enum RabbitMQProbe: Equatable {
    case alive
    /// The node has finished starting. It may be drained.
    case running
    /// The tool waits until the node has finished starting.
    case startup
    case ports
    /// The node has caught up, and no replica is being copied. This one needs a login.
    case synchronized
    /// This route below `/api/health/checks` succeeds.
    case route([String])

    /// Returns nil unless the words are a supported subcommand with its arguments.
    init?(_ words: [String]) {
        switch (words.first ?? "", words.count - 1) {
        // There are no mirrored queues to wait for, but stop hooks run these commands.
        case ("ping", 0), ("await_online_synchronized_mirror", 0), ("check_if_node_is_mirror_sync_critical", 0):
            self = .alive
        case ("check_if_new_quorum_queue_replicas_have_finished_initial_sync", 0): self = .synchronized
        case ("has_reached_target_cluster_size", 0): self = .route(["reached-target-cluster-size"])
        case ("status", 0), ("check_running", 0), ("is_running", 0): self = .running
        case ("await_startup", 0), ("wait", 0...1): self = .startup
        case ("check_port_connectivity", 0): self = .ports
        case ("node_health_check", 0): self = .route(["ready-to-serve-clients"])
        case ("check_alarms", 0): self = .route(["alarms"])
        case ("check_local_alarms", 0): self = .route(["local-alarms"])
        case ("check_virtual_hosts", 0): self = .route(["virtual-hosts"])
        case ("check_if_node_is_quorum_critical", 0): self = .route(["quorum"])
        case ("check_port_listener", 1): self = .route(["port-listener", words[1]])
        case ("check_protocol_listener", 1): self = .route(["protocol-listener", words[1]])
        default: return nil
        }
    }

    /// Returns why the check fails, or nil if it passes.
    func failure(of client: ManagementClient, configuration: ServerConfiguration) async -> String? {
        do throws(ManagementFailure) {
            switch self {
            case .alive:
                _ = try await client.check(["is-in-service"])
                return nil
            case .running, .startup:
                guard try await client.check(["is-in-service"]).isOk else { return nil }
                return try await closedPortFailure(of: configuration.clientListeners.filter(\.isRequired), client)
            case .ports:
                // A listener that an invalid setting has closed is not in the configuration.
                let result = try await client.check(["listeners"])
                guard result.isOk else { return result.reason }
                return try await closedPortFailure(of: configuration.clientListeners, client)
            case .synchronized:
                let result = try await client.check(["ready-to-serve-clients"])
                guard result.isOk else { return result.reason }
                // Moves that need a node which is down must not keep this one from starting.
                return try await PendingMoves(client, for: nil).flatMap { $0.isBlocked ? nil : "waiting for \($0)" }
            case .route(let path):
                let result = try await client.check(path)
                return result.isOk ? nil : ([result.reason] + path.dropFirst()).joined(separator: ": ")
            }
        } catch {
            return error.description
        }
    }

    private func closedPortFailure(
        of listeners: [ConfiguredListener], _ client: ManagementClient
    ) async throws(ManagementFailure) -> String? {
        for port in listeners.map(\.address.port) where port != 0 {
            guard try await client.check(["port-listener", "\(port)"]).isOk else {
                return "the node is not listening on port \(port)"
            }
        }
        return nil
    }
}
