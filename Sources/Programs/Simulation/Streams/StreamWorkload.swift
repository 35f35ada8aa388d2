import AMQP
import Primitives
import Replication
import StreamLog
import Topology

/// The streams of a run with `SimulationOptions.hasStreams`: their declaration, their clients and the damage to their
/// files. One stream keeps everything, one has a size limit and one an age limit, and a queue keeps a history.
final class StreamWorkload {
    /// The queue with a history.
    static let queue = "q1"

    private unowned let simulation: Simulation
    let checker: StreamChecker
    let replicas: StreamReplicaChecker
    private var random: SeededRandom
    private var arguments: [(name: String, table: FieldTable)] = []
    private var applications: [StreamApplication] = []
    private let historyBytes: Int64
    private var lastMessage: UInt64 = 0

    init(_ simulation: Simulation) {
        self.simulation = simulation
        checker = StreamChecker(simulation)
        replicas = StreamReplicaChecker(simulation, checker)
        random = SeededRandom(seed: simulation.options.seed ^ 0x57_0FF5)
        historyBytes = 1_024 << random.next(below: 12)
        let limits: [FieldTable] = [
            ["x-stream-initial-offset": .int64(random.oneIn(2) ? 0 : 1 << 40)],
            ["x-max-length-bytes": .int64(512 << random.next(below: 7))],
            ["x-max-age": .string("\(1 + random.next(below: 8))s")],
        ]
        for (index, var table) in limits.enumerated() {
            let name = "stream-\(index)"
            table["x-queue-type"] = .string("stream")
            table["x-stream-max-segment-size-bytes"] = .int64(4_096 << random.next(below: 6))
            if simulation.options.scenario == .trimmedStream {
                table["x-stream-max-segment-size-bytes"] = .int64(4_096)
            }
            if simulation.plan.replicaCount(of: name) == nil { table["x-initial-cluster-size"] = .int64(3) }
            arguments.append((name, table))
            var roles: [StreamApplication.Role] = [.publisher, .publisher, .consumer, .consumer]
            if index == 0 { roles += [.groupMember, .groupMember] }
            for (position, role) in roles.enumerated() {
                applications.append(
                    StreamApplication(
                        simulation, self, number: UInt64(applications.count), stream: name, role: role,
                        speaksAMQP: role != .groupMember && position.isMultiple(of: 2), seed: random.next()))
            }
        }
    }

    func start() {
        for application in applications { application.start() }
        declare()
    }

    func nextMessage() -> UInt64 {
        lastMessage += 1
        return lastMessage
    }

    /// Declares the missing objects. It runs repeatedly, because they may be lost with a majority of the disks.
    private func declare() {
        simulation.scheduler.after(.milliseconds(300)) { [unowned self] in declare() }
        guard let process = random.element(of: simulation.processes) else { return }
        process.loop(after: .zero) { [unowned self, unowned process] in
            let topology = process.shard.topology
            guard topology.isBootstrapped else { return }
            if topology.policy(.user, "history", vhost: "/") == nil {
                let policy = PolicyRecord(
                    kind: .user, vhost: "/", name: "history", pattern: "^\(StreamWorkload.queue)$", scope: .queues,
                    definition: ["history-max-bytes": .int(historyBytes)])
                _ = process.propose(.putPolicy(policy))
            }
            let missingStreams = arguments.filter { topology.queue($0.name) == nil }
            guard !missingStreams.isEmpty, let channel = process.clients.openChannel() else { return }
            for (name, table) in missingStreams {
                channel.sendRequest(.queueDeclare(QueueDeclare(queue: name, durable: true, arguments: table)))
            }
            channel.close {}
        }
    }

    func crashed(_ process: SimulatedProcess) {
        replicas.crashed(process)
        for application in applications { application.crashed(process) }
    }

    // MARK: Consumers

    private func consumers(of stream: String) -> [StreamApplication] {
        applications.filter { $0.stream == stream && $0.role == .consumer }
    }

    func slowestConsumer(of stream: String) -> UInt64? { consumers(of: stream).map(\.nextOffset).min() }

    /// If a consumer of a stream is on a node and all have caught up, makes them keep their connections from now on.
    func holdConsumers(of stream: String, on node: NodeID) -> Bool {
        let consumers = consumers(of: stream)
        guard consumers.contains(where: { $0.node == node }), consumers.allSatisfy({ $0.unfinishedWork == nil }) else {
            return false
        }
        for consumer in consumers { consumer.staysConnected = true }
        return true
    }

    // MARK: Members

    /// Removes a member of a stream or adds one, without the check that the HTTP API makes first.
    func changeMembers(by process: SimulatedProcess) {
        process.loop(after: .zero) { [unowned self, unowned process] in
            let names = arguments.map(\.name) + [StreamWorkload.queue]
            guard simulation.hasFaults, let name = simulation.pick(names),
                let record = process.shard.topology.queue(name)
            else { return }
            let node = simulation.anyNode
            let others = record.members.filter { $0 != node }
            let members = others == record.members ? (others + [node]).sorted() : others
            guard let leader = simulation.pick(members) else { return }
            // Readers and the scrub repair random damage within a second, so it would rarely coincide with a removal.
            if members.count < record.members.count { damage(simulation.faults.damagedNode, in: record.group) }
            simulation.trace.log("\(name) is to have the members \(members)")
            _ = process.propose(.setQueueMembers(record.id, members, preferredLeader: leader))
        }
    }

    // MARK: Damage

    /// Overwrites, loses or makes unreadable a part of one of a node's stream files.
    func damage(_ node: NodeID, in onlyGroup: GroupID? = nil) {
        let disk = simulation.disk(of: node)
        let names = ((try? disk.list()) ?? []).filter { name in
            StreamFileName(name).map { $0.group == onlyGroup ?? $0.group } ?? false
        }
        guard !names.isEmpty, let directoryID = simulation.volume(of: node).directoryID else { return }
        let name = random.pick(from: names)
        guard let file = disk.find(name), disk.count(of: file) > 0, let group = StreamFileName(name)?.group,
            canSpare(node, in: group)
        else { return }
        checker.damagedStores.insert(directoryID)
        simulation.coverage.add(.streamDamage)
        simulation.trace.log("\(node) has damage in \(name)")
        let start = Int(random.next(below: UInt64(disk.count(of: file))))
        let range = start..<min(disk.count(of: file), start + 1 + Int(random.next(below: 1_024)))
        // A file with hard links is only unlinked: damage to shared bytes has to obey the limits of `DiskDamage`.
        guard (try? disk.linkCount(of: name)) == 1 else { return disk.lose(name) }
        switch random.next(below: 4) {
        case 0: disk.lose(name)
        case 1: disk.makeUnreadable(file, range)
        case 2: disk.overwrite(range.map { _ in 0 }, on: file, at: start)
        default: disk.overwrite(disk.contents(file, start..<start + 1).map { $0 ^ 0x10 }, on: file, at: start)
        }
    }

    /// Where streams shrink to one member, damage must leave a copy on a member that is not leaving.
    private func canSpare(_ node: NodeID, in group: GroupID) -> Bool {
        simulation.options.streamMemberChanges == nil
            || replicas.lastCopies(of: group, on: node, among: simulation.cluster.members(of: group)).isEmpty
    }

    // MARK: The final phase

    var unfinishedWork: String? {
        if let work = applications.lazy.compactMap(\.unfinishedWork).first { return work }
        let activeCount = applications.count(where: \.isActiveMember)
        return activeCount == 1 ? nil : "the consumer group has \(activeCount) active members"
    }

    var missingRecord: String? {
        simulation.processes.lazy.compactMap { self.checker.fault(of: $0, isFinal: true) }.first
    }
}

extension SimulationOptions {
    /// The mean time between two changes of a stream's members, while the stream files of one node are damaged. Every
    /// third seed has them.
    var streamMemberChanges: Interval? {
        guard hasStreams, scenario == nil, leaderKills == 0,
            plant.map({ $0 == .releaseUnverified }) ?? seed.isMultiple(of: 3)
        else { return nil }
        var random = SeededRandom(seed: seed ^ 0x3E3_BE25)
        return .milliseconds(100 + random.next(below: 1_000))
    }
}
