import Bench
import FaultProbes
import Foundation
import ManagementClient
import ManagementFormat

/// Reads the nodes' event journals and their reachability through the management API.
struct FailoverObserver: ClusterObserver {
    let addresses: [NodeAddress]
    let user: String
    let password: String

    private func client(_ address: NodeAddress) -> ManagementClient {
        ManagementClient(nodes: [address], user: user, password: password, silenceLimit: .seconds(5))
    }

    func events(of node: Int, after sequence: UInt64) async throws -> NodeEvents {
        guard addresses.indices.contains(node - 1) else {
            throw BenchError.invalidOption("--node has no address for node \(node)")
        }
        let answer = try await client(addresses[node - 1]).get(["warren", "events"], query: "after=\(sequence)")
        guard let name = answer["node"]?.string, let next = answer["next_sequence"]?.integer,
            let first = answer["first_sequence"]?.integer, let leaderless = answer["leaderless_groups"]?.integer
        else { throw ManagementFailure.malformed("events") }
        let isComplete = sequence >= UInt64(max(0, next)) || UInt64(max(0, first)) <= sequence + 1
        return NodeEvents(
            node: name, lastSequence: UInt64(max(0, next - 1)), leaderless: Int(leaderless), isComplete: isComplete,
            events: (answer["events"]?.array ?? []).compactMap(FailoverObserver.event))
    }

    private static func event(_ json: JSON) -> BrokerEvent? {
        guard let time = json["microseconds"]?.integer, time >= 0 else { return nil }
        let kind: BrokerEvent.Kind
        switch (json["event"]?.string, json["queue"]?.string) {
        case ("node_suspected", _):
            kind = .suspected(node: json["node"]?.text ?? "", reason: json["reason"]?.text ?? "")
        case ("campaigned", let queue?): kind = .campaigned(queue: queue)
        case ("elected", let queue?): kind = .elected(queue: queue)
        case ("committed", let queue?): kind = .committed(queue: queue)
        case ("all_led", _): kind = .allLed(queues: Int(json["groups"]?.integer ?? 0))
        default: return nil
        }
        return BrokerEvent(microseconds: UInt64(time), kind: kind)
    }

    func failovers(
        of queue: String, in vhost: String, at node: Int
    ) async -> [(timeline: FailoverTimeline, json: JSON)] {
        guard addresses.indices.contains(node - 1) else { return [] }
        return (try? await QueueFailovers(client(addresses[node - 1]), vhost: vhost, queue: queue))?.all ?? []
    }

    func commitIndex(of queue: String, in vhost: String, at node: Int) async -> UInt64? {
        guard addresses.indices.contains(node - 1) else { return nil }
        let answer = try? await client(addresses[node - 1]).get(["warren", "raft", vhost, queue], query: "local=true")
        return answer?["nodes"]?.array?.first?["replica"]?["commit_index"]?.integer.flatMap(UInt64.init(exactly:))
    }

    func failureTimeouts() async -> Set<Int64> {
        var timeouts: Set<Int64> = []
        for address in addresses {
            let links = ((try? await client(address).listNodes()) ?? []).flatMap { $0.cluster_links ?? [] }
            timeouts.formUnion(links.compactMap(\.failure_timeout).map { Int64(clamping: $0) })
        }
        return timeouts
    }

    func unreachableNodes() async -> [String] {
        var problems: [String] = []
        for address in addresses {
            do {
                for node in try await client(address).listNodes() where !node.running {
                    problems.append("\(address) cannot reach \(node.name.isEmpty ? "a node" : node.name)")
                }
            } catch {
                problems.append("\(address): \(error)")
            }
        }
        return problems
    }
}
