import LogStore
import Primitives
import QueueHost
import Replication
import Testing
import Topology

/// Queue images: point-in-time views of a running queue, which a backup reads.
@Suite struct QueueImageTests {
    /// - Parameter cacheLimit: bytes of entries in memory.
    private func makeCluster(cacheLimit: Int) throws -> (ToyNodes, QueueRecord) {
        var configuration = ToyNodes.frequentSnapshots
        configuration.cacheLimit = cacheLimit
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        let queue = try #require(nodes.declareQueue())
        nodes.advance(milliseconds: 50)
        return (nodes, queue)
    }

    /// Opens an image on `node`. Returns nil if the node refuses.
    private func open(at node: UInt16, _ queue: QueueRecord, _ nodes: ToyNodes) -> (id: UInt64, count: Int)? {
        let id = nodes[node].queues.openImage(of: queue.group, hold: nil, now: nodes.now)
        nodes.runUntilIdle()
        guard case .opened(let image)? = nodes.images[id] else { return nil }
        return (id, image.messageCount)
    }

    private func read(_ id: UInt64, _ queue: QueueRecord, _ nodes: ToyNodes) throws -> [String] {
        var bodies: [String] = []
        var position: Int? = 0
        while let from = position {
            let request = nodes[1].queues.readImage(id, of: queue.group, from: from, now: nodes.now)
            nodes.runUntilIdle()
            guard case .part(let part)? = nodes.images[request] else {
                Issue.record("no part from \(from) on")
                return bodies
            }
            bodies += part.messages.map { String(decoding: $0.body.toArray(), as: UTF8.self) }
            position = part.next
        }
        return bodies
    }

    @Test(arguments: [0, 1 << 20])
    func imageIsUnaffectedByLaterPurgeAndPublishes(cacheLimit: Int) throws {
        let (nodes, queue) = try makeCluster(cacheLimit: cacheLimit)
        let client = ToyClient(queue, nodes)
        let before = (1...50).map { "before \($0)" }
        for body in before { client.publish(body) }
        let image = try #require(open(at: 1, queue, nodes))
        #expect(image.count == 50)
        client.purge()
        // Publish enough to cause many snapshots, which would release the purged entries.
        for number in 1...200 {
            client.publish("after \(number)")
            nodes.advance(milliseconds: 20)
        }
        #expect(try read(image.id, queue, nodes) == before)
        #expect(try #require(open(at: 1, queue, nodes)).count == 200)
    }

    @Test func onlyTheLeaderHasImages() throws {
        let (nodes, queue) = try makeCluster(cacheLimit: 0)
        #expect(open(at: 2, queue, nodes) == nil)
        #expect(open(at: 1, queue, nodes)?.count == 0)
    }

    /// A reader that disappears must not prevent log compaction forever.
    @Test func unreadImageExpires() throws {
        let (nodes, queue) = try makeCluster(cacheLimit: 0)
        let client = ToyClient(queue, nodes)
        client.publish("a")
        let image = try #require(open(at: 1, queue, nodes))
        client.purge()
        nodes.advance(milliseconds: 31_000)
        for number in 1...50 {
            client.publish("after \(number)")
            nodes.advance(milliseconds: 20)
        }
        let request = nodes[1].queues.readImage(image.id, of: queue.group, from: 0, now: nodes.now)
        nodes.runUntilIdle()
        guard case .gone? = nodes.images[request] else {
            Issue.record("the image is still there")
            return
        }
    }
}
