import Foundation
import LocalCluster
import ManagementClient

/// The effect of a command. A command that changes something refuses to guess between two brokers.
enum CommandEffect {
    case reading, healthCheck, change
}

/// Warren answers on a default port and a local cluster runs on others, so a command could mean either.
struct AmbiguousBroker: Error, CustomStringConvertible {
    let other: NodeAddress
    let localURL: String

    var description: String {
        "two brokers are running, so nothing was changed; choose with --node \(other) for the one on the default "
            + "ports, or --node \(localURL) for the local cluster"
    }
}

struct DefaultNodes {
    private let offset: Int
    /// A note that names the chosen broker, if the user could expect another.
    private(set) var choiceNotice: String?

    /// The management addresses of a local cluster of the default size, three nodes.
    var addresses: [NodeAddress] { (0..<3).compactMap { NodeAddress("http://127.0.0.1:\(15_672 + $0 + offset)") } }

    private static let requestedOffset = Invocation.variable("WARREN_PORT_OFFSET").flatMap { Int($0) }
        .flatMap { Ports.offsets.contains($0) ? $0 : nil }
    private static let localCluster = hasEnvironmentLogin ? nil : Cluster.running

    /// A login from the environment is meant for an installed broker. It must not go to a local cluster's port, where
    /// any user of this machine can listen.
    private static var hasEnvironmentLogin: Bool {
        ["WARREN_TOKEN", "WARREN_PASSWORD_FILE"].contains { Invocation.variable($0) != nil }
    }

    static var portOffset: Int { requestedOffset ?? localCluster?.ports.offset ?? 0 }

    static func choice(for effect: CommandEffect) async throws(AmbiguousBroker) -> DefaultNodes {
        var choice = DefaultNodes(offset: portOffset)
        guard let cluster = localCluster else { return choice }
        let localOffset = cluster.ports.offset
        if let requestedOffset {
            if requestedOffset != localOffset, isatty(STDERR_FILENO) == 1 {
                choice.choiceNotice =
                    "WARREN_PORT_OFFSET is \(requestedOffset), so this is not the local cluster, whose offset is "
                    + "\(localOffset)"
            }
            return choice
        }
        // A user who names the cluster's directory has chosen that cluster.
        if localOffset != 0, Invocation.variable("WARREN_CLUSTER_DIR") == nil {
            // The health check of a dead installed broker must fail, instead of passing against the local cluster.
            if effect == .healthCheck, LocalNode.isInstalled { return DefaultNodes(offset: 0) }
            if effect == .change, let other = await warrenOnDefaultPorts(besides: cluster) {
                let node = cluster.members.first(where: \.isRunning) ?? cluster.node(1)
                throw AmbiguousBroker(other: other, localURL: node.httpURL)
            }
        }
        let notice = "using the local cluster at \(choice.addresses[0])"
        if localOffset != 0, Ports(offset: 0).isServing || (effect == .change && LocalNode.isInstalled) {
            choice.choiceNotice = notice + "; to address the broker on port 15672, give --node"
        } else if effect == .healthCheck {
            choice.choiceNotice = notice
        }
        return choice
    }

    private static func warrenOnDefaultPorts(besides cluster: Cluster) async -> NodeAddress? {
        // With a small offset, some default ports are the cluster's own.
        let clusterAddresses = cluster.members.compactMap { NodeAddress($0.httpURL) }
        let otherAddresses = DefaultNodes(offset: 0).addresses.filter { !clusterAddresses.contains($0) }
        return await ManagementClient.firstWarren(among: otherAddresses, within: .seconds(2))
    }
}
