import Logging
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The main loop's side of the link to one client loop. It executes that loop's requests and sends it node events.
final class LoopLink {
    private unowned let node: any BrokerNode
    /// Holds nil until the client loop is initialized.
    private let client: LoopConfined<ClientLoop?>
    private var isStopped = false
    /// The events to send to the client loop at the end of the tick.
    private var news: [LoopNews] = []
    private var linkAges: [NodeID: LinkAge] = [:]
    /// The messages that wait for capacity on each peer link, in order. Bounded by `ClientLoop.window`.
    private var held: [NodeID: Ring<LoopParcel>] = [:]
    /// The bytes sent or dropped for each destination node that have not been reported to the client loop.
    private var taken: [NodeID: Int] = [:]
    /// The number of `LoopNews.topology` events that the client loop has applied.
    private(set) var followed: UInt64 = 0

    /// Creates the client loop. Must be called on the main loop.
    ///
    /// - Parameters:
    ///   - node: handles the client loop's requests.
    ///   - shard: the client loop's number within the node, from 1.
    ///   - executor: runs the client loop.
    init(
        node: any BrokerNode, shard: UInt16, configuration: BrokerConfiguration, connectionCount: ConnectionCount,
        executor: any LoopExecutor, mainLoop: any LoopExecutor, logger: Logger, now: Instant
    ) {
        self.node = node
        client = LoopConfined(nil, to: executor)
        let gateway = GatewayID(node: node.nodeID, loop: shard)
        let incarnation = node.incarnation
        let topology = node.topology
        let main = LoopConfined<([LoopRequest]) -> Void>({ [weak self] in self?.take($0) }, to: mainLoop)
        executor.execute { [client] in
            client.value = ClientLoop(
                gateway: gateway, incarnation: incarnation, topology: topology, configuration: configuration,
                connectionCount: connectionCount, executor: executor, main: main, logger: logger, now: now)
        }
    }

    /// Returns the client loop's broker, and must be called on that loop.
    var accessor: @Sendable () -> BrokerLoop? { { [client] in client.value?.broker } }

    // MARK: Events

    /// Buffers an event for the client loop until the end of the tick.
    func tell(_ one: LoopNews) {
        switch one {
        case .node(.nodeDown(let node)), .node(.peerLinkReset(let node)):
            // Messages that the client loop sends to that node before it receives this event are dropped too.
            linkAges[node, default: 0] += 1
            for parcel in held.removeValue(forKey: node) ?? Ring() { count(parcel, for: node) }
        default: break
        }
        news.append(one)
    }

    /// Sends the buffered events to the client loop at the end of a tick.
    func flush() {
        guard !isStopped else { return }
        let isDue = !news.isEmpty || taken.contains { $0.value >= ClientLoop.window / 2 }
        guard isDue else { return }
        for (node, bytes) in taken.sorted(by: { $0.key < $1.key }) { news.append(.taken(bytes, for: node)) }
        taken.removeAll(keepingCapacity: true)
        let batch = news
        news = []
        client.execute { $0?.take(batch) }
    }

    /// Called at shutdown. Later requests are ignored, and the client loop gets no more ticks or other events.
    func stop() {
        isStopped = true
        client.execute { $0?.stop() }
    }

    // MARK: Requests

    func take(_ requests: [LoopRequest]) {
        guard !isStopped else { return }
        for request in requests { take(request) }
        node.setNeedsFlush()
    }

    private func take(_ request: LoopRequest) {
        switch request {
        case .send(let parcel, let receiver, let age):
            guard age == linkAges[receiver, default: 0] else { return count(parcel, for: receiver) }
            if held[receiver] == nil, let room = node.commandRoom(to: receiver), room > 0 {
                send(parcel, to: receiver)
            } else {
                held[receiver, default: Ring()].append(parcel)
                forward(to: receiver)
            }
        case .followed: followed += 1
        case .propose(let proposal, let command):
            node.propose(command) { [weak self] result in self?.tell(.proposed(proposal, result)) }
        case .confirmMetadata(let question):
            node.confirmMetadata { [weak self] in self?.tell(.metadataConfirmed(question, $0)) }
        case .expediteElection(let group): node.expediteElection(of: group)
        case .findLeader(let group):
            let (leader, term) = node.leader(of: group)
            tell(.node(.leaderChanged(group, leader, term)))
        }
    }

    /// Sends held messages while their peer links have capacity.
    func forward() {
        for receiver in held.keys.sorted() { forward(to: receiver) }
    }

    private func forward(to receiver: NodeID) {
        while let first = held[receiver]?.first {
            // Nil: the peer link is full and reports when it has drained. Zero: continue in the next tick.
            guard let room = node.commandRoom(to: receiver) else { return }
            guard room > 0 else { return node.setNeedsFlush() }
            held[receiver]?.popFirst()
            send(first, to: receiver)
        }
        held[receiver] = nil
    }

    private func send(_ parcel: LoopParcel, to receiver: NodeID) {
        switch parcel {
        case .client(let message, let group): node.send(message, group: group, to: receiver)
        case .gateway(let payload, let shard):
            node.sendToGateway(GatewayID(node: receiver, loop: shard), payload)
        }
        count(parcel, for: receiver)
    }

    private func count(_ parcel: LoopParcel, for node: NodeID) {
        let bytes = parcel.byteCount
        if bytes > 0 { taken[node, default: 0] += bytes }
    }
}
