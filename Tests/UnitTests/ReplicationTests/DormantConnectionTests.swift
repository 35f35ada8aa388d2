import LogStore
import PeerLink
import Primitives
import Replication
import Testing

/// When a worker opens its own connection to a peer.
@Suite struct DormantConnectionTests {
    private final class Port: WorkerPort {
        let worker: WorkerShard

        init(_ worker: WorkerShard) { self.worker = worker }

        func post(_ batch: WorkerBatch) { worker.handle(batch, now: .zero) }
        func withShard<Value>(_ body: (Shard) throws -> Value) rethrows -> Value { try body(worker.shard) }
        func pause() {}
        func resume() {}
    }

    /// Node 1 with two workers, linked to node 2.
    private struct Node {
        let main: Shard
        let workers: [WorkerShard]

        init(of count: UInt16) {
            var configuration = ShardConfiguration()
            configuration.shards = 2
            let recovered = RecoveredDirectory(
                directoryID: ToyNodes.directoryID(NodeID(1)), incarnation: Incarnation(1), isFresh: true, mayVote: true,
                groups: [], removedGroups: [])
            let main = Shard(
                node: NodeID(1), peers: (2...count).map { NodeID($0) }, recovered: recovered,
                configuration: configuration, services: [], seed: 1, now: .zero)
            var workers: [WorkerShard] = []
            main.workers.start(recovered) {
                let worker = WorkerShard($0)
                workers.append(worker)
                return Port(worker)
            }
            let peer = PeerIdentity(
                node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(1))
            main.workers.peerLinkOpened(to: peer.node, route: PeerRoute(peer: peer, attempt: 1))
            self.main = main
            self.workers = workers
        }

        /// Returns how many connections each worker opens in a tick, and what the main shard relays for them.
        func tick() -> (opened: [Int], relayed: [Bytes]) {
            let wall = WallTime(milliseconds: 1)
            main.workers.post(after: main.flush(now: .zero, wall: wall))
            let outputs = workers.map { $0.route($0.shard.flush(now: .zero, wall: wall)) }
            let relayed = outputs.compactMap(\.report).flatMap {
                main.at(.zero).workers.handle($0, frame: 0).output.payloads
            }
            return (outputs.map(\.routes.count), relayed.map { $0.1 })
        }
    }

    @Test func aSmallClusterIsConnectedAtOnce() {
        #expect(Node(of: 3).tick().opened == [1, 1])
    }

    @Test func firstMessageOpensConnectionOnBothEnds() throws {
        let sender = Node(of: 9)
        #expect(sender.tick().opened == [0, 0])
        sender.workers[1].shard.sendToGateway(of: NodeID(2), loop: 0, Bytes("hello"))
        let (opened, relayed) = sender.tick()
        #expect(opened == [0, 1])
        let request = try #require(relayed.first)
        let receiver = Node(of: 9)
        for expected in [[0, 1], [0, 0]] {
            #expect(receiver.main.receive(request, from: NodeID(2), now: .zero))
            #expect(receiver.tick().opened == expected)
        }
    }
}
