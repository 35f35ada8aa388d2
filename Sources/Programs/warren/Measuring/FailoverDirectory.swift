import AMQPClient
import Bench
import FaultProbes
import LocalCluster
import ManagementClient
import ManagementFormat

/// Finds a queue's leader and its process through the management API that RabbitMQ and Warren share.
struct FailoverDirectory: ClusterDirectory {
    /// `nodes` and `amqp` are ordered by node number. The AMQP address supplies the login and the virtual host.
    let nodes: [NodeAddress]
    let amqp: [ClientSettings]

    private func get(_ path: [String], from index: Int) async throws -> JSON {
        let client = ManagementClient(
            nodes: [nodes[index]], user: amqp[index].user, password: amqp[index].password, silenceLimit: .seconds(10))
        do {
            return try await client.get(path)
        } catch {
            throw BenchError.setupFailed("cannot query the compared cluster: \(error)")
        }
    }

    func leader(of queue: String) async throws -> QueueLeader? {
        let summary = QueueSummary(json: try await get(["queues", amqp[0].virtualHost, queue], from: 0))
        guard let name = summary.leader else { return nil }
        for index in nodes.indices {
            guard ClusterOverview(json: try await get(["overview"], from: index)).node == name else { continue }
            let node = NodeStatus(json: try await get(["nodes", name], from: index))
            guard let process = node.os_pid.flatMap({ Int32($0) }) else { return nil }
            // The ID of a process in a container or on another host could name an unrelated process here.
            guard process > 1, Self.isListening(process, on: amqp[index].port) else {
                throw BenchError.setupFailed(
                    """
                    \(name) reports process \(process), but no such process is visible here that listens on port \
                    \(amqp[index].port). Check the order of the addresses and run as the broker's user or as root. \
                    For nodes in containers, use --compare-leader-command.
                    """)
            }
            return QueueLeader(node: index + 1, process: process)
        }
        throw BenchError.setupFailed("\(name) leads the queue, but --compare-node has no address for it")
    }

    func unreachableNodes() async -> [String] {
        await FailoverObserver(addresses: nodes, user: amqp[0].user, password: amqp[0].password).unreachableNodes()
    }

    private static func isListening(_ process: Int32, on port: Int) -> Bool {
        !ListeningSockets().names(onPort: port).isDisjoint(with: ListeningSockets.openFiles(of: process))
    }
}
