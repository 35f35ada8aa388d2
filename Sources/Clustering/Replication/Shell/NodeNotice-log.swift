import Logging
import PeerLink
import Primitives

extension NodeNotice {
    func log(to logger: Logger, of shard: Shard, _ configuration: NodeConfiguration) {
        switch self {
        case .event(let event): event.log(to: logger, of: shard)
        case .error(let text): logger.error("\(text)")
        case .founding(let members):
            logger.info("bootstrapping the cluster", metadata: ["members": "\(members.map(\.node))"])
        case .joining(let initialMembers):
            let verb = initialMembers.contains { $0.node == shard.node } ? "rejoins" : "joins"
            logger.notice(
                "this data directory is empty and the cluster already exists: the node \(verb) it",
                metadata: ["directory": "\(configuration.directory)", "store": "\(shard.directoryID)"])
        case .joinRequest(let node, let address, .proposed):
            logger.notice("a node asked to join the cluster", metadata: ["node": "\(node)", "address": "\(address)"])
        case .joinRequest(let node, _, .postponed(let reason)):
            logger.notice(
                "a node asked to join the cluster, but cannot be admitted yet: \(reason)", metadata: ["node": "\(node)"]
            )
        case .unreadableReport(let node, let failure):
            logger.error(
                "cannot decode a peer's report about its data directory",
                metadata: ["node": "\(node)", "reason": "\(failure)"])
        case .failureTimeout(let node, let timeout):
            let ownTimeout = configuration.liveness.minimumFailureTimeout
            guard timeout != ownTimeout else { return }
            logger.warning(
                "a peer has another cluster.failure_timeout; a failover can take as long as the highest value",
                metadata: [
                    "node": "\(node)", "own_ms": "\(ownTimeout.nanoseconds / 1_000_000)",
                    "peer_ms": "\(timeout.nanoseconds / 1_000_000)",
                ])
        }
    }
}
