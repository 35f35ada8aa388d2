import Bench
import ManagementFormat
package import Primitives

package struct StormFault: Hashable, Sendable {
    package enum CutDirection: String, Sendable { case both, out, `in` }

    /// Steps run sequentially.
    package enum Step: Hashable, Sendable {
        /// Runs these scripts concurrently.
        case run([[String]])
        /// Polls until the script succeeds.
        case await([String])
        case rest(Interval)
    }

    package var kind: FaultKind
    /// The node's number, from 1. For `disconnect`, it selects the client, modulo the number of clients.
    package var node: Int
    /// The other node of a partition; nil for all other nodes.
    package var peer: Int?
    package var direction = CutDirection.both
    package var milliseconds: UInt64
    /// For `corrupt`: the number of flipped bytes, their location, and whether the node is killed or stopped first.
    package var bytes = 0
    package var seed: UInt64 = 0
    package var isAfterKill = false

    package init(kind: FaultKind, node: Int, milliseconds: UInt64) {
        self.kind = kind
        self.node = node
        self.milliseconds = milliseconds
    }

    package func steps(nodes: Int) -> [Step] {
        let name = String(node)
        let seconds = "\(milliseconds / 1_000).\(Self.threeDigits(milliseconds % 1_000))"
        func down(_ how: String) -> [Step] {
            [
                .run([["Cluster/node", name, how]]), .rest(.milliseconds(milliseconds)),
                .run([["Cluster/node", name, "start", "--no-wait"]]),
            ]
        }
        switch kind {
        case .kill: return down("kill")
        case .stop: return down("stop")
        case .killAll:
            let all = (1...nodes).map(String.init)
            return [
                .run(all.map { ["Cluster/node", $0, "kill"] }), .rest(.milliseconds(milliseconds)),
                .run(all.map { ["Cluster/node", $0, "start", "--no-wait"] }),
            ]
        case .pause: return [.run([["Chaos/pause-node", name, "--for", seconds]])]
        case .cutNode, .cutPair, .cutOneWay:
            var words = ["Chaos/partition", name]
            if let peer { words += ["--from", String(peer)] }
            if direction != .both { words += ["--one-way", direction.rawValue] }
            return [.run([words + ["--for", seconds]])]
        case .ring: return [.run([["Chaos/partition", "ring", "--for", seconds]])]
        case .fillDisk: return [.run([["Chaos/fill-disk", name, "--for", String((milliseconds + 999) / 1_000)]])]
        case .slowDisk: return [.run([["Chaos/slow-disk", name, "--for", seconds]])]
        case .stallDisk: return [.run([["Chaos/slow-disk", name, "--for", seconds, "--stall"]])]
        case .corrupt:
            // Wait for a healthy cluster first: the other nodes must have the data that this node is about to lose.
            return [
                .await(["Cluster/status"]), .run([["Cluster/node", name, isAfterKill ? "kill" : "stop"]]),
                .run([["Chaos/corrupt", name, "--bytes", String(bytes), "--seed", String(seed)]]),
                .run([["Cluster/node", name, "start", "--no-wait"]]),
            ]
        case .disconnect, .zone: return []
        case .power, .powerAll:
            return [.run([["Chaos/cut-power", kind == .power ? name : "all", "--for", seconds, "--no-wait"]])]
        }
    }

    package func terminatedNodes(nodes: Int) -> Set<Int> {
        switch kind {
        case .kill, .stop, .corrupt, .power: [node]
        case .killAll, .powerAll: Set(1...nodes)
        default: []
        }
    }

    package var text: String {
        let time = "for \((Double(milliseconds) / 1_000).fixed(2)) s"
        return switch kind {
        case .kill: "kill node \(node) \(time)"
        case .stop: "stop node \(node) \(time)"
        case .killAll: "kill all nodes \(time)"
        case .pause: "pause node \(node) \(time)"
        case .cutNode, .cutPair, .cutOneWay: "\(cutText) \(time)"
        case .ring: "partition into a ring, in which each node reaches only its two neighbours, \(time)"
        case .fillDisk: "fill the disk of node \(node) \(time)"
        case .slowDisk: "slow down the disk of node \(node) \(time)"
        case .stallDisk: "stall the disk of node \(node) \(time)"
        case .corrupt: "\(isAfterKill ? "kill" : "stop") node \(node), corrupt \(bytes.counted("byte")) and restart it"
        case .disconnect: "disconnect a client"
        case .zone: "kill the zone of node \(node)"
        case .power: "cut the power of node \(node) \(time)"
        case .powerAll: "cut the power of all nodes \(time)"
        }
    }

    var label: String {
        [.killAll, .powerAll, .ring, .disconnect].contains(kind) ? kind.rawValue : "\(kind.rawValue) \(node)"
    }

    private var cutText: String {
        let others = peer.map { "node \($0)" } ?? "its peers"
        return switch direction {
        case .both: "partition node \(node) from \(others)"
        case .out: "drop packets from node \(node) to \(others)"
        case .in: "drop packets to node \(node) from \(others)"
        }
    }

    private static func threeDigits(_ number: UInt64) -> String {
        let digits = String(number)
        return String(repeating: "0", count: 3 - digits.count) + digits
    }
}
