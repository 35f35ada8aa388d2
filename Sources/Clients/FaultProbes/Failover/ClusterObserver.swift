package import AMQPClient
import Bench
import LocalCluster
package import ManagementClient
import ManagementFormat

/// A queue's leader. Nodes are numbered from 1.
typealias QueueLeader = (node: Int, process: Int32)

/// Reads what clients cannot see from the nodes' management API. The probe also works without an observer.
package struct ClusterObserver: Sendable {
    private let addresses: [NodeAddress]
    private let login: ClientSettings

    /// - Parameter addresses: in the order of the nodes' numbers.
    package init(_ addresses: [NodeAddress], as login: ClientSettings) {
        (self.addresses, self.login) = (addresses, login)
    }

    func client(_ node: Int) throws(BenchError) -> ManagementClient {
        try require(addresses.indices.contains(node - 1), "--node has no address for node \(node)")
        return ManagementClient(
            nodes: [addresses[node - 1]], user: login.user, password: login.password, silenceLimit: .seconds(10))
    }

    /// - Throws: `setupFailed`.
    func get(_ path: [String], query: String = "", from node: Int) async throws -> JSON {
        do { return try await client(node).get(path, query: query) } catch let error as ManagementFailure {
            try Task.checkCancellation()
            throw BenchError.setupFailed("cannot query node \(node): \(error)")
        }
    }

    /// The nodes' values of `cluster.failure_timeout` in milliseconds; empty if they report none.
    package func failureTimeouts() async -> Set<Int64> {
        var timeouts: Set<Int64> = []
        for node in 1...addresses.count {
            let links = ((try? await client(node).listNodes()) ?? []).flatMap { $0.cluster_links ?? [] }
            timeouts.formUnion(links.compactMap(\.failure_timeout).map { Int64(clamping: $0) })
        }
        return timeouts
    }

    /// One line for each node that another node cannot reach; empty when all are connected.
    func unreachableNodes() async -> [String] {
        var problems: [String] = []
        for (number, address) in zip(1..., addresses) {
            do {
                for node in try await client(number).listNodes() where !node.running {
                    problems.append("\(address) cannot reach \(node.name.isEmpty ? "a node" : node.name)")
                }
            } catch {
                problems.append("\(address): \(error)")
            }
        }
        return problems
    }

    /// The leader of a queue and its process, or nil while the cluster reports none.
    func leader(of queue: String, listeningAt amqp: [ClientSettings]) async throws -> QueueLeader? {
        guard let name = QueueSummary(json: try await get(["queues", login.virtualHost, queue], from: 1)).leader else {
            return nil
        }
        for node in 1...addresses.count {
            guard ClusterOverview(json: try await get(["overview"], from: node)).node == name else { continue }
            let status = NodeStatus(json: try await get(["nodes", name], from: node))
            guard let process = status.os_pid.flatMap({ Int32($0) }), case let port = amqp[node - 1].port else {
                return nil
            }
            // The ID of a process in a container or on another host could name an unrelated process here.
            guard process > 1,
                !ListeningSockets().names(onPort: port).isDisjoint(with: ListeningSockets.openFiles(of: process))
            else {
                throw BenchError.setupFailed(
                    """
                    \(name) reports process \(process), but no such process is visible here that listens on port \
                    \(port). Check the order of the addresses and run as the broker's user or as root. \
                    For nodes in containers, use --compare-leader-command.
                    """)
            }
            return (node, process)
        }
        throw BenchError.setupFailed("\(name) leads the queue, but --compare-node has no address for it")
    }
}
