import Logging
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The main loop's end of the way to one client loop: does what that loop wants of the node, and tells it what the node
/// learns.
final class LoopLink {
    private unowned let node: any BrokerNode
    /// Empty until the client loop has put itself together.
    private let client: LoopConfined<ClientLoop?>
    private var isStopped = false
    /// To leave with the end of the tick.
    private var news: [LoopNews] = []
    private var linkAges: [NodeID: LinkAge] = [:]
    /// What waits for room on the way to another node, in order. Bounded by `ClientLoop.window`.
    private var held: [NodeID: Ring<LoopParcel>] = [:]
    /// Bytes that are gone, by the node that they were for, and that the client loop has not been told of.
    private var taken: [NodeID: Int] = [:]
    /// How many `LoopNews.topology` the client loop has taken.
    private(set) var followed: UInt64 = 0

    /// Puts the client loop together; called on the main loop.
    ///
    /// - Parameters:
    ///   - node: what the client loop is to reach.
    ///   - shard: the client loop's number within the node, from 1.
    ///   - executor: the client loop's.
    init(
        node: any BrokerNode, shard: UInt16, configuration: BrokerConfiguration, connectionCount: ConnectionCount,
        executor: any LoopExecutor, mainLoop: any LoopExecutor, logger: Logger, now: Instant
    ) {
        self.node = node
        client = LoopConfined(nil, to: executor)
        let gateway = GatewayID(node: node.nodeID, shard: shard)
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

    // MARK: Telling

    /// Tells the client loop at the end of the tick.
    func tell(_ one: LoopNews) {
        switch one {
        case .node(.nodeDown(let node)), .node(.linkReset(let node)):
            // What the client loop sends there until it hears of it is lost, too.
            linkAges[node, default: 0] += 1
            for parcel in held.removeValue(forKey: node) ?? Ring() { count(parcel, for: node) }
        default: break
        }
        news.append(one)
    }

    /// The end of a tick: everything told leaves.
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

    /// The node stops: nothing more is done for the client loop, and no more time passes there.
    func stop() {
        isStopped = true
        client.execute { $0?.stop() }
    }

    // MARK: Doing what is wanted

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

    /// Sends on what waits for room, as far as there is some now.
    func forward() {
        for receiver in held.keys.sorted() { forward(to: receiver) }
    }

    private func forward(to receiver: NodeID) {
        while let first = held[receiver]?.first {
            // Without room in this tick, the next one goes on; without any, the link says when it has drained.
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
            node.sendToGateway(GatewayID(node: receiver, shard: shard), payload)
        }
        count(parcel, for: receiver)
    }

    private func count(_ parcel: LoopParcel, for node: NodeID) {
        let bytes = parcel.byteCount
        if bytes > 0 { taken[node, default: 0] += bytes }
    }
}
