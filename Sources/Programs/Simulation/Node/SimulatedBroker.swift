import Gateway
import GatewayHost
import Logging
import Loops
import MQTTServer
import MQTTStore
import Primitives
import QueueClient
import QueueHost
import Replication
import Topology

/// Runs `NodeWiring` on virtual event loops and clocks.
final class SimulatedBroker {
    unowned let process: SimulatedProcess
    let shard: Shard
    let queues: QueueService
    let executors: [SimulatedLoop]
    private(set) var wiring: NodeWiring!
    private var lastScanTicket: UInt64 = 0
    private lazy var streamFiles = SimulatedStreamFiles(process)
    var resources = SimulatedResources()
    private var scanChunkRequests: [UInt64: (ScanChunkAnswer) -> Void] = [:]
    private var imageRequests: [UInt64: (QueueImageAnswer) -> Void] = [:]
    var loop: GatewayLoop { wiring.gateways.main }
    var loops: [GatewayLoop] { wiring.gateways.accessors.compactMap { $0() } }

    init(_ process: SimulatedProcess, seed: UInt64) {
        self.process = process
        shard = process.shard
        queues = process.shard.queues
        var random = SeededRandom(seed: seed)
        let maxLoops = UInt64(process.simulation.options.loops)
        // Now and then a node restarts with fewer loops.
        let count = random.oneIn(4) ? 1 + random.next(below: maxLoops) : maxLoops
        let delay = process.simulation.plan.load.isSteady ? .microseconds(100) : process.simulation.options.loopDelay
        executors = (0..<count).map { _ in SimulatedLoop(process, longestDelay: delay, seed: random.next()) }
        var configuration = process.simulation.plan.load.limits.broker(on: process.node)
        configuration.failureTimeout = process.shard.failureTimeout
        if process.simulation.transactions != nil { configuration.maxMessageSize = TransactionWorkload.maxMessageSize }
        if process.simulation.retryCycle != nil { configuration.deadLetterWindow = RetryCycle.deadLetterWindow }
        let hasMQTT = process.simulation.mqtt != nil || configuration.mqtt.hasListener
        configuration.mqtt.isMaxSessionExpirySet = process.simulation.options.scenario != .mqttAbandoned
        let gateways = GatewayLoops(
            node: self, configuration: configuration, bridge: hasMQTT ? MQTTRouter.self : nil, main: executors[0],
            others: Array(executors.dropFirst()),
            logger: Logger(label: "broker", factory: { _ in SwiftLogNoOpLogHandler() }), seed: random.next(),
            now: process.now)
        let record = NodeRecord(
            id: nodeID, name: "\(nodeID)", directoryID: shard.directoryID, peerAddress: "", clientAddress: "",
            managementAddress: "")
        let guest = UserRecord(name: "guest", passwordHash: PasswordHash(password: "guest", salt: 1))
        wiring = NodeWiring(self, gateways: gateways, record: record, defaults: TopologyBootstrap(user: guest))
        loop.planted.activeBug = process.simulation.plant
        wiring.requests.planted = loop.planted
    }

    /// A random event loop that can take a client or a request now.
    func anyLoop() -> (gateway: GatewayLoop, executor: SimulatedLoop) {
        let running = zip(wiring.gateways.accessors, executors).compactMap { accessor, executor in
            executor.isRunning ? accessor().map { ($0, executor) } : nil
        }
        return running[running.count == 1 ? 0 : Int(process.random.next(below: UInt64(running.count)))]
    }

    /// The copy of the topology on the loop that is furthest behind. Clients may rely on what it contains.
    var oldestTopology: Topology { loops.map { $0.node.topology }.min { $0.lastApplied < $1.lastApplied } ?? topology }
    var oldestApplied: LogIndex { loops.map { $0.node.topology.lastApplied }.min() ?? .zero }

    /// Makes the gateways release their queues when the process ends, so that no reference cycle is left in memory.
    func crash() {
        for executor in executors { executor.crash() }
        for loop in loops {
            for queue in loop.node.topology.groups {
                loop.receive(.leaderMessage(.groupGone, group: queue.group, from: nodeID, loop: nil))
            }
        }
    }

    func readScanChunk(_ request: ScanChunkRequest, of group: GroupID, _ answer: @escaping (ScanChunkAnswer) -> Void) {
        lastScanTicket += 1
        let (ticket, host) = (lastScanTicket, process.shard(of: group))
        scanChunkRequests[ticket] = answer
        process.answer(host) { [unowned process] in
            host.queues.readScanChunk(request, of: group, ticket: ticket, now: process.now)
        }
    }

    /// - Parameter request: returns the ID of its answer.
    func requestImage(
        of group: GroupID, _ request: @escaping (QueueService) -> UInt64, _ answer: @escaping (QueueImageAnswer) -> Void
    ) {
        let host = process.shard(of: group)
        process.answer(host) { [unowned self] in imageRequests[request(host.queues)] = answer }
    }

    func plant(_ bug: PlantedBug) {
        for loop in loops {
            loop.planted.activeBug = bug
            if bug.needsMQTT { (loop.bridge as? MQTTRouter)?.planted.activeBug = bug }
        }
    }
}

extension SimulatedBroker: NodeDelegate {
    func flush() {
        wiring.flush()
        process.prepare(shard)
    }

    func deliver(_ output: ShardOutput) {
        let simulation = process.simulation
        let queueOutput = output.shard == 0 ? queues.takeOutput() : output.workerQueues
        // Without streams, the only job is the search for orphaned files, which must not draw random numbers.
        if simulation.streams != nil || simulation.shovels != nil {
            streamFiles.run(queueOutput.streamJobs, of: output.shard)
        }
        output.forEachEvent(with: queueOutput) { event in
            if case .leaderMessage(let message, let group, let node, _) = event {
                simulation.trace.log("\(process.node) heard of \(group) from \(node): \(message)")
            }
            wiring.handle(event)
        }
        for (id, answer) in queueOutput.images { imageRequests.removeValue(forKey: id)?(answer) }
        for (ticket, answer) in queueOutput.scanChunks { scanChunkRequests.removeValue(forKey: ticket)?(answer) }
    }

    func observe(_ event: NodeEvent) {
        wiring.handle(GatewayEvent(event))
        guard case .tick = event else { return }
        let reading = resources.measure(process)
        loop.alarms.observe(reading)
    }
}

extension SimulatedBroker: WiredNode {
    func setNeedsFlush() { process.setNeedsFlush() }
    func setDiskAlarm(_ isRaised: Bool) { process.driver.setDiskAlarm(isRaised) }
    var instant: Instant { process.now }
    var wallTime: WallTime { process.wall }
    func newSecret() -> String { process.secret }
    func schedule(after delay: Interval, _ action: @escaping () -> Void) { process.loop(after: delay, action) }
}
