package import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime

/// Compares a node with its configuration, so that a configured listener is open or a health check fails.
package struct ConfigurationFaults: Sendable {
    private let listeners: [(kind: ListenerKind, address: ListenAddress)]
    private let startupFaults: [ConfigurationFault.Kind: [String]]

    /// - Parameter listeners: the listeners that the node tries to open. The other parameters have a line per fault.
    package init(
        listeners: [(kind: ListenerKind, address: ListenAddress)], closed: [String], ignored: [String]
    ) {
        self.listeners = listeners
        startupFaults = [.closedListener: closed, .ignoredSetting: ignored]
    }

    /// Whether faults have left the node without any listener for clients.
    var closesAllListeners: Bool { listeners.isEmpty && !startupFaults[.closedListener, default: []].isEmpty }

    func list(_ broker: NodeBroker) -> [ConfigurationFault] {
        let node = Nodes.name(of: broker.nodeID, in: broker.topology)
        return ConfigurationFault.Kind.allCases.flatMap { kind in
            reasons(kind, broker).map { ConfigurationFault(node: node, kind: kind.rawValue, reason: $0) }
        }
    }

    func reasons(_ kind: ConfigurationFault.Kind, _ broker: NodeBroker) -> [String] {
        startupFaults[kind, default: []]
            + (kind == .closedListener ? unboundListeners(broker) + broker.bindFailures : [])
    }

    private func unboundListeners(_ broker: NodeBroker) -> [String] {
        // The readiness check covers a node that is starting, drained, cut off or stopping.
        guard broker.isReady, !broker.isDrained, !broker.isCutOff, let loop = broker.loop, !loop.isShuttingDown else {
            return []
        }
        return listeners.filter { kind, address in
            // Sockets report resolved hosts, so match by kind and port, excluding other listeners' exact addresses.
            let otherAddresses = listeners.map(\.address).filter { $0 != address }
            return !loop.listeners.contains {
                $0.kind == kind && [0, $0.address.port].contains(address.port) && !otherAddresses.contains($0.address)
            }
        }.map { "the \($0.displayName) listener on \($1) could not be opened; the node's log has the cause" }
    }

    /// These checks need no login, so they reveal no settings.
    static func addChecks(to checks: RouterGroup<ManagementContext>, view: NodeView) {
        checks.get("listeners") { _, _ in
            let closed = try await view.read { view.faults.reasons(.closedListener, $0) }
            return HealthCheckResult(
                closed.isEmpty ? nil : "a configured listener is closed; 'warren status' shows why")
        }
        checks.get("configuration") { _, _ in
            let faults = try await view.read { view.faults.list($0) }
            return HealthCheckResult(
                faults.isEmpty ? nil : "a listener is closed, or a setting is ignored; see 'warren status'")
        }
    }
}
