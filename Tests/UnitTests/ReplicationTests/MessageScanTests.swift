import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Browsing a queue whose entries are on disk only.
@Suite struct MessageScanTests {
    private let nodes: ToyNodes
    private let queue: QueueRecord
    private let client: ToyClient

    init() throws {
        var configuration = ToyNodes.frequentSnapshots
        configuration.cacheLimit = 0
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        let queue = try #require(nodes.declareQueue())
        nodes.advance(milliseconds: 50)
        let client = ToyClient(queue, nodes)
        // Six entries of five messages.
        for number in UInt8(0)..<30 {
            _ = client.client.publish(client.session, length: 1) { $0.copyBytes(from: [number]) }
            if number % 5 == 4 { client.run() }
        }
        nodes.advance(milliseconds: 50)
        self.nodes = nodes
        self.queue = queue
        self.client = client
    }

    private func run(_ scan: inout MessageScan, at node: UInt16 = 1) throws {
        while let request = scan.request {
            nodes[node].queues.readScanChunk(request, of: queue.group, ticket: 1, now: nodes.now)
            nodes.runUntilIdle()
            guard let answer = nodes.scanChunks.popLast() else { return }
            try scan.receive(answer)
        }
    }

    private func page(_ selection: MessageSelection = MessageSelection(), limit: Int = 100) throws -> BrowsedPage {
        var scan = try MessageScan(selection, goal: .bodies, limit: limit)
        try run(&scan)
        return try #require(scan.page)
    }

    private func numbers(_ page: BrowsedPage?) -> [UInt8] { page?.messages.map { $0.envelope[0] } ?? [] }

    @Test(arguments: [1, 3, 5, 30])
    func pagingListsEachMessageOnceAndExcludesLaterPublishes(limit: Int) throws {
        var all = try page(limit: limit)
        var selection = MessageSelection()
        selection.end = all.end
        client.publish("later")
        for _ in 1..<30 / limit {
            selection.after = try #require(all.next)
            all.extend(by: try page(selection, limit: limit))
        }
        #expect(numbers(all) == Array(0..<30))
        #expect(all.next == nil && all.scanned == 30)
    }

    @Test func aScanChangesNeitherTheLogNorTheState() throws {
        let queues = nodes[1].queues
        let hash = try #require(queues.machine(of: queue.group)).stateHash()
        let last = queues.monitor.status(of: queue.group)?.lastIndex
        #expect(try page().total == 30)
        #expect(queues.machine(of: queue.group)?.stateHash() == hash)
        #expect(queues.monitor.status(of: queue.group)?.lastIndex == last)
    }

    @Test func idsAndBoundsSelectWithinAnEntry() throws {
        let ids = try page().messages.map(\.id)
        var selection = MessageSelection()
        selection.after = ids[3]
        selection.end = ids[7]
        #expect(numbers(try page(selection)) == [4, 5, 6, 7])
        selection.ids = [3, 4, 7, 8].map { ids[$0] }
        #expect(numbers(try page(selection)) == [4, 7])
        selection.ids = []
        #expect(try page(selection).messages.isEmpty)
    }

    @Test func onlyAConfirmedLeaderAnswers() throws {
        var scan = try MessageScan(MessageSelection(), goal: .bodies, limit: 1)
        #expect(throws: MessageScan.Failure.notLeader) { try run(&scan, at: 2) }
        nodes.cut(NodeID(1))
        try? run(&scan)
        #expect(scan.page == nil)
    }

    @Test func aDamagedEntryEndsTheScanAndCanBeSkipped() throws {
        let damaged = try page().messages[10].id
        for node in UInt16(1)...3 { nodes.damaged[NodeID(node)] = (queue.group, damaged.index) }
        var scan = try MessageScan(MessageSelection(), goal: .bodies, limit: 100)
        #expect(throws: MessageScan.Failure.unreadable(damaged)) { try run(&scan) }
        #expect(numbers(scan.page) == Array(0..<10))
        var selection = MessageSelection()
        selection.after = damaged.endOfEntry
        #expect(numbers(try page(selection)) == Array(15..<30))
    }

    @Test func pageOfUnacknowledgedMessagesRoundTrips() throws {
        client.attach()
        let unackedPage = try page(MessageSelection(state: .unacknowledged), limit: 4)
        #expect(unackedPage.total == 10 && unackedPage.messages.first?.consumer?.session == client.session)
        let bytes = unackedPage.encoded()
        func decoded(_ count: Int) -> BrowsedPage? {
            bytes[0..<count].withUnsafeBytes { try? BrowsedPage(decoding: $0) }
        }
        #expect(decoded(bytes.count) == unackedPage)
        for count in 0..<bytes.count { #expect(decoded(count) == nil) }
    }
}
