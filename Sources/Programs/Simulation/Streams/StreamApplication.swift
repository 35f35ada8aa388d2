import Primitives
import StreamLog
import Topology

/// A publisher or consumer of a stream that outlives its node, and then connects to another.
final class StreamApplication {
    enum Role {
        case publisher
        case consumer
        /// A member of a single active consumer group.
        case groupMember
    }

    private unowned let simulation: Simulation
    private unowned let workload: StreamWorkload
    let stream: String
    let role: Role
    private let number: UInt64
    private let speaksAMQP: Bool
    private var random: SeededRandom
    private var connection: (process: SimulatedProcess, client: any SimulatedStreamClient)?
    private var published: [MessageStamp] = []
    /// The publisher ID in the stamps. Without deduplication, each connection has its own, and its own order.
    private var publisherID: UInt64
    /// The numbers of the messages without a confirm, ascending.
    private var unconfirmed: [UInt64] = []
    /// The offset after the last received message.
    private(set) var nextOffset: UInt64 = 0
    var isActiveMember = false
    /// Whether the application never reconnects of its own accord.
    var staysConnected = false

    init(
        _ simulation: Simulation, _ workload: StreamWorkload, number: UInt64, stream: String, role: Role,
        speaksAMQP: Bool, seed: UInt64
    ) {
        self.simulation = simulation
        self.workload = workload
        self.number = number
        self.stream = stream
        self.role = role
        self.speaksAMQP = speaksAMQP
        random = SeededRandom(seed: seed)
        publisherID = number
    }

    var reference: String { "publisher-\(number)" }

    var node: NodeID? { connection?.process.node }

    var unfinishedWork: String? {
        guard connection != nil else { return "a client of \(stream) is not connected" }
        if let first = unconfirmed.first { return "message \(first) of \(reference) to \(stream) is not confirmed" }
        guard role == .consumer || isActiveMember, let group = simulation.topology.queue(stream)?.group,
            let status = workload.checker.models[group]?.status, max(nextOffset, status.firstOffset) < status.nextOffset
        else { return nil }
        return
            "a consumer of \(stream) is at \(nextOffset) of \(status.nextOffset)"
    }

    func start() {
        simulation.scheduler.after(.milliseconds(5 + random.next(below: 120))) { [unowned self] in
            if let process = connection?.process ?? random.element(of: simulation.processes) {
                process.loop(after: .zero) { [unowned self, unowned process] in nextStep(on: process) }
            }
            start()
        }
    }

    private func nextStep(on process: SimulatedProcess) {
        guard let connection else { return connect(to: process) }
        guard connection.process === process else { return }
        guard connection.client.isOpen else { return disconnect() }
        guard !simulation.isDraining, !staysConnected else { return }
        simulation.countOperation()
        if random.oneIn(role == .publisher ? 200 : 40) {
            disconnect()
            // Reading again from the start makes the broker read its files instead of its cache.
            if random.oneIn(2) { nextOffset = 0 }
        } else if role == .publisher && unconfirmed.count < 200 {
            publish(with: connection.client)
        }
    }

    private func connect(to process: SimulatedProcess) {
        guard process.broker.oldestTopology.queue(stream) != nil else { return }
        // The stream may have lost its end.
        if simulation.plan.disks.losesEntries { nextOffset = 0 }
        let client: (any SimulatedStreamClient)? =
            speaksAMQP
            ? process.clients.openChannel().map { SimulatedAMQPStreamClient($0, self) }
            : process.clients.openSocket().flatMap { SimulatedStreamProtocolClient($0, self) }
        guard let client else { return }
        connection = (process, client)
        if !unconfirmed.isEmpty { client.publish(unconfirmed.map { message(published[Int($0) - 1]) }) }
    }

    private func disconnect() {
        connection?.client.close()
        connection = nil
        isActiveMember = false
        // Without deduplication, a message that may have been stored is not sent again.
        if speaksAMQP {
            unconfirmed = []
            publisherID += 1 << 32
        }
    }

    func crashed(_ process: SimulatedProcess) { if connection?.process === process { disconnect() } }

    // MARK: Messages

    /// A body that ends with the stamp. Its size and how well it compresses depend on the message.
    private func message(_ stamp: MessageStamp) -> (number: UInt64, body: Bytes) {
        var filler = SeededRandom(seed: stamp.message)
        let count = Int(filler.next(below: filler.oneIn(20) ? max(simulation.plan.largestPadding, 2_048) : 100))
        let padding = (0..<count).map { _ in UInt8(truncatingIfNeeded: number.isMultiple(of: 3) ? filler.next() : 7) }
        return (stamp.number, Bytes(padding + stamp.body(count: MessageStamp.size).toArray()))
    }

    private func publish(with client: any SimulatedStreamClient) {
        // An application that restarts sends some messages again that were confirmed.
        let repeats = speaksAMQP || !random.oneIn(8) ? 0 : Int(random.next(below: 4))
        var stamps = Array(published.suffix(repeats))
        for _ in 0...random.next(below: 4) {
            let stamp = MessageStamp(
                message: workload.nextMessage(), publisher: publisherID, number: UInt64(published.count) + 1)
            published.append(stamp)
            unconfirmed.append(stamp.number)
            stamps.append(stamp)
        }
        client.publish(stamps.map(message))
    }

    /// Whether the client's node is the stranded witness of a rollback, whose log the cluster has discarded.
    private var isStranded: Bool { connection?.process.node == simulation.directories.strandedWitness }

    func confirmed(_ number: UInt64) {
        guard let index = unconfirmed.firstIndex(of: number) else { return }
        unconfirmed.remove(at: index)
        // A deleted stream confirms what it has not stored.
        if simulation.queueChecker.abandoned.isEmpty { workload.checker.confirmed(published[Int(number) - 1]) }
    }

    func received(_ message: Bytes, at offset: UInt64) {
        if !isStranded { workload.checker.delivered(message, at: offset, expected: nextOffset) }
        nextOffset = offset + 1
    }
}
