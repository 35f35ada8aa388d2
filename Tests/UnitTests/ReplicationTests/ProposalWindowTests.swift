import Primitives
import QueueClient
import Replication
import Testing
import Topology

@Suite struct ProposalWindowTests {
    @Test func oneSyncCoversMegabytesOfOneQueue() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        let client = nodes.fill(queue, messages: 1)
        nodes.stalled = Set(ToyNodes.nodes)
        let body = String(repeating: String(repeating: "x", count: 1_000), count: 600)
        for _ in 0..<10 { client.publish(body) }
        #expect(ToyNodes.nodes.allSatisfy { nodes.heldBytes(of: $0) > 6_000_000 })
        for node in ToyNodes.nodes { nodes.release(node) }
        #expect(nodes.messages(in: queue, on: 1) == 11)
    }

    /// Shrinks the proposal window of node 1 to its minimum by delaying commits on the disks of the `slow` nodes.
    private func congest(_ nodes: ToyNodes, slow: [NodeID] = ToyNodes.nodes) throws {
        let client = nodes.fill(try nodes.queue("congesting"), messages: 1)
        // After one more round at the minimum, the delay would count as the disks' base time.
        for _ in 0..<7 {
            nodes.stalled = Set(slow)
            client.publish(String(repeating: "x", count: 270_000))
            nodes.advance(milliseconds: 150)
            for node in slow { nodes.release(node) }
            nodes.advance(milliseconds: 1)
        }
    }

    @Test(arguments: [[1, 2, 3], [2, 3]] as [[UInt16]])
    func quietQueueBypassesBacklogOfBusyQueueDuringCongestion(slow: [UInt16]) throws {
        let nodes = ToyNodes.withVirtualHost()
        let (busy, quiet) = (try nodes.queue("busy"), try nodes.queue("quiet"))
        let (busyClient, quietClient) = (nodes.fill(busy, messages: 1), nodes.fill(quiet, messages: 1))
        try congest(nodes, slow: slow.map { NodeID($0) })
        nodes.stalled = Set(ToyNodes.nodes)
        for _ in 0..<10 { busyClient.publish(String(repeating: "x", count: 20_000)) }
        quietClient.publish(String(repeating: "x", count: 5_000))
        #expect((25_000..<27_000).contains(nodes.heldBytes(of: NodeID(1))))
        for node in ToyNodes.nodes { nodes.release(node) }
        nodes.advance(milliseconds: 30)
        #expect(nodes.messages(in: quiet, on: 1) == 2 && nodes.messages(in: busy, on: 1) == 11)
    }

    @Test func countsIncludeThePublishesThatTheWindowHeldBack() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        let toy = nodes.fill(queue, messages: 1)
        try congest(nodes)
        var counts: [UInt64] = []
        nodes.onLeaderMessage = { message, _, _ in
            if case .status(_, let ready, _, _) = message { counts.append(ready) }
        }
        nodes.stalled = Set(ToyNodes.nodes)
        for _ in 0..<5 { toy.publish(String(repeating: "x", count: 20_000)) }
        toy.client.status(requestID: 1)
        toy.run()
        for node in ToyNodes.nodes { nodes.release(node) }
        nodes.advance(milliseconds: 30)
        #expect(counts == [6])
    }

    @Test func entriesThatLeftTheCacheStillFillTheWindow() throws {
        var configuration = ShardConfiguration()
        configuration.cacheLimit = 8_000
        let nodes = ToyNodes.withVirtualHost(configuration)
        let queue = try nodes.queue()
        let client = nodes.fill(queue, messages: 1)
        try congest(nodes)
        nodes.stalled = [NodeID(2), NodeID(3)]
        for _ in 0..<3 { client.publish(String(repeating: "x", count: 20_000)) }
        let state = try #require(nodes[1].replicaState(of: queue.group))
        #expect(state.lastIndex == state.commit.next)
    }

    @Test(arguments: [1, 2, 3, 4] as [UInt64])
    func everyMessageArrivesWhileCongestionAndStallsAlternate(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let nodes = ToyNodes.withVirtualHost()
        let queues = [try nodes.queue("a"), try nodes.queue("b"), try nodes.queue("c", ledBy: 2)]
        let clients = queues.map { nodes.fill($0, messages: 1) }
        try congest(nodes)
        for _ in 0..<30 {
            nodes.stalled = Set(ToyNodes.nodes)
            for client in clients {
                let size = 200 << Int(random.next(below: 11))
                client.publish(String(repeating: "x", count: size))
            }
            nodes.advance(milliseconds: random.oneIn(3) ? 120 : 12)
            for node in ToyNodes.nodes where random.next(below: 2) == 0 { nodes.release(node) }
        }
        for node in ToyNodes.nodes { nodes.release(node) }
        nodes.advance(milliseconds: 100)
        for queue in queues { #expect(nodes.messages(in: queue, on: 1) == 31) }
    }

    private static func time(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    private func commit(_ bytes: Int, from start: UInt64, to end: UInt64, in window: inout ProposalWindow) {
        let sample = window.sample(at: Self.time(start))
        _ = window.proposed(bytes: bytes, after: 0, now: Self.time(start))
        window.release(bytes: bytes)
        window.committed(sample, now: Self.time(end))
    }

    /// Returns a window that one slow commit has reduced to 200,000 bytes. Its current round began at 200 ms.
    private func reducedWindow() -> ProposalWindow {
        var window = ProposalWindow()
        commit(300_000, from: 0, to: 200, in: &window)
        return window
    }

    @Test func theWindowChangesOnceInARoundAndRecovers() {
        var window = reducedWindow()
        commit(300_000, from: 50, to: 250, in: &window)
        commit(300_000, from: 199, to: 251, in: &window)
        #expect(window.size == 200_000)
        commit(300_000, from: 200, to: 400, in: &window)
        #expect(window.size == 133_332)
        for start: UInt64 in 400...420 { commit(300_000, from: start, to: start + 1, in: &window) }
        #expect(window.size == ProposalWindow.bounds.upperBound)
    }

    @Test func constantHighLatencyIsNotTreatedAsCongestion() {
        var window = ProposalWindow()
        for round: UInt64 in 0..<8 { commit(100, from: round * 200, to: round * 200 + 150, in: &window) }
        commit(8 << 20, from: 2_000, to: 2_350, in: &window)
        #expect(window.size == ProposalWindow.bounds.upperBound)
        commit(8 << 20, from: 3_000, to: 3_450, in: &window)
        #expect(window.size < ProposalWindow.bounds.upperBound)
    }

    @Test func theWindowRecoversWhenSyncsHaveBecomeSlowAndAllEntriesAreLarge() {
        var window = ProposalWindow()
        for round: UInt64 in 0..<60 { commit(300_000, from: round * 300, to: round * 300 + 300, in: &window) }
        #expect(window.size == ProposalWindow.bounds.upperBound)
    }

    @Test func anEntryAboveTheWindowPausesItsGroupWhileOthersAreUncommitted() throws {
        var window = reducedWindow()
        let now = Self.time(200)
        let small = window.proposed(bytes: 200_000, after: 0, now: now)
        #expect(small == nil)
        let large = window.proposed(bytes: 400_000, after: 0, now: now)
        let pause = try #require(large)
        commit(100, from: 200, to: 201, in: &window)
        #expect(window.lasts(pause, now: now) && !window.lasts(pause, now: now + .seconds(1)))
        var idleWindow = window
        idleWindow.release(bytes: 200_000)
        #expect(!idleWindow.lasts(pause, now: now))
        commit(100, from: 201, to: 202, in: &window)
        #expect(!window.lasts(pause, now: now))
    }
}
