package import Gateway
import Logging
import Primitives
package import Topology

/// Reconciles the static shovels in the metadata with this node's configuration, once after the node has started.
///
/// The cluster runs each shovel once, with the definition of the node that has started last. A shovel is deleted when
/// no member of the cluster has it any more.
package final class StaticShovelInstaller {
    /// A shovel whose new definition is invalid has the value nil, and keeps its stored definition.
    private let configuredShovels: [String: TopologyValue?]
    private let keepsRemoved: Bool
    private unowned let gateway: GatewayLoop
    /// The shovels that already match this node's configuration. Another node may change them again.
    private var reconciledNames: Set<String> = []

    @discardableResult package init(
        _ configuredShovels: [String: TopologyValue?], keepsRemoved: Bool, on gateway: GatewayLoop
    ) {
        self.configuredShovels = configuredShovels
        self.keepsRemoved = keepsRemoved
        self.gateway = gateway
        if !configuredShovels.isEmpty || !storedNames.isEmpty { start() }
    }

    private var node: any BrokerNode { gateway.node }

    private var storedNames: [String] {
        node.topology.linkParameters.filter { $0.vhost == StaticShovel.vhost }.map(\.name)
    }

    private func start() {
        node.confirmMetadata { [self] isCurrent in if isCurrent { runNextStep() } else { retry() } }
    }

    private func retry() { node.schedule(after: .milliseconds(500)) { [self] in start() } }

    private func runNextStep() {
        for name in Set(configuredShovels.keys).union(storedNames).subtracting(reconciledNames).sorted() {
            guard let command = command(for: name) else {
                reconciledNames.insert(name)
                continue
            }
            let id = LinkID(.shovel, vhost: StaticShovel.vhost, name: name)
            let formerPlan = LinkPlan.all(in: node.topology).first { $0.id == id }
            return node.propose(command) { [self] result in
                guard (try? result.get()) == .done else { return retry() }
                if let formerPlan { cleanUpIfDeleted(formerPlan) }
                reconciledNames.insert(name)
                runNextStep()
            }
        }
    }

    /// A static shovel is deleted when a node starts, so often no process runs it that would remove its queue. The
    /// delay lets such a process finish first, if there is one.
    private func cleanUpIfDeleted(_ plan: LinkPlan) {
        node.schedule(after: .seconds(5)) { [self] in
            guard !storedNames.contains(plan.id.name) else { return }
            guard let supervisor = gateway.linkSupervisor else { return cleanUpIfDeleted(plan) }
            supervisor.cleanUp(deleted: plan)
        }
    }

    private func command(for name: String) -> TopologyCommand? {
        let previous = node.topology.linkParameter(.shovel, vhost: StaticShovel.vhost, name: name)
        let storedShovel = previous.flatMap { StaticShovel(stored: $0.value) }
        guard let definition = configuredShovels[name].flatMap({ $0 }) ?? storedShovel?.definition else { return nil }
        let localNodeID = Int64(node.nodeID.rawValue)
        let members = node.members.map { Int64($0.rawValue) }
        var nodes = storedShovel?.nodes.filter { members.contains($0) && ($0 != localNodeID || keepsRemoved) } ?? []
        if configuredShovels[name] != nil && !nodes.contains(localNodeID) { nodes = (nodes + [localNodeID]).sorted() }
        let metadata = LinkID(.shovel, vhost: StaticShovel.vhost, name: name).metadata
        guard !nodes.isEmpty else {
            gateway.logger.info("static shovel is deleted, because no node's configuration has it", metadata: metadata)
            return previous?.removal
        }
        let shovel = StaticShovel(definition: definition, nodes: nodes)
        guard shovel != storedShovel else { return nil }
        if let storedShovel, storedShovel.definition != definition {
            gateway.logger.info("static shovel gets the definition in this node's configuration", metadata: metadata)
        }
        var next = LinkParameter(
            .shovel, vhost: StaticShovel.vhost, name: name, value: shovel.stored,
            token: previous?.token ?? max(1, gateway.randomNumber()), isPaused: (try? shovel.parse().isPaused) ?? false)
        next.hasStarted = next.hasStarted || previous?.hasStarted == true
        return next.put(replacing: previous)
    }
}
