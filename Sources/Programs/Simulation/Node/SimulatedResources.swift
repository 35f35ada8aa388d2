import Gateway
import MQTTServer
import Primitives
import QueueHost
import QuorumQueue
import Replication

/// What a process measures of its memory and its disk. Of the memory, only the remembered job keys are modelled.
struct SimulatedResources {
    private static let keySize: UInt64 = 100
    /// More than the few rounds in which a leader forgets keys.
    private static let reliefTime = Interval.seconds(3)

    var isDiskLow = false
    /// Until this time, something else uses as much memory as the limit allows.
    var pressureUntil = Instant.zero
    /// Since when the keys alone have kept the alarm on.
    private var keysSince: Instant?
    private var countsKeys = true
    private var largestRead = 0

    /// A server reads at most 256 KiB at once.
    mutating func noteRead(of size: Int) { largestRead = max(largestRead, min(size, 256 << 10)) }

    mutating func measure(_ process: SimulatedProcess) -> ResourceReading {
        let simulation = process.simulation
        let loop = process.broker.loop
        let limit = loop.configuration.resourceLimits.memory
        if loop.alarms.resources(of: process.node)?.alarms.isEmpty == false {
            simulation.disturbed(process.node, until: process.now + NodeDriver.tickInterval)
        }
        checkBudget(of: process)
        var used: UInt64 = 0
        if simulation.hasFaults && process.now < pressureUntil {
            (used, keysSince) = (limit, nil)
        } else if limit < .max && countsKeys {
            used = Self.keySize * UInt64(process.shards.reduce(0) { $0 + $1.queues.rememberedKeyCount })
            keysSince = used >= limit ? keysSince ?? process.now : nil
            exemptFollowedKeys(of: process, limit: limit)
        }
        if used >= limit && !loop.isShortOfMemory { simulation.coverage.add(.memoryAlarm) }
        let isLow = isDiskLow || simulation.cluster.alarmed == process.node
        return ResourceReading(memoryUsed: used, diskFree: isLow ? 0 : 1 << 40)
    }

    /// Only a leader forgets keys, and by its own limit.
    private mutating func exemptFollowedKeys(of process: SimulatedProcess, limit: UInt64) {
        guard let keysSince, process.now - keysSince > Self.reliefTime else { return }
        let followed = process.replicaGroups.filter { process.shard(of: $0).replicaState(of: $0)?.isServing == false }
        let keys = followed.compactMap { process.shard(of: $0).queues.machine(of: $0)?.rememberedKeyCount }
        countsKeys = Self.keySize * UInt64(keys.reduce(0, +)) < limit
        if !countsKeys { process.simulation.coverage.add(.exemptFollowerAlarm) }
    }

    /// Beyond the budget, each connection may hold one message, a socket's buffer, and its deferred input including the
    /// read that filled it. Persistent MQTT sessions have windows of their own.
    private func checkBudget(of process: SimulatedProcess) {
        let loop = process.broker.loop
        let (held, budget) = (loop.clientBudget.heldBytes, loop.configuration.resourceLimits.clients)
        guard held > budget else { return }
        process.simulation.coverage.add(.exhaustedBudget)
        let connections = process.broker.loops.map(\.statistics.churn).reduce(0) {
            $0 + Int($1.connectionsOpened - $1.connectionsClosed)
        }
        let deferred = loop.configuration.deferredLimit + largestRead
        let each = 2 * Int(process.simulation.plan.largestPadding) + 4_096 + deferred
        let stored = process.broker.loops.reduce(0) { $0 + (($1.bridge as? MQTTRouter)?.storedBytes ?? 0) }
        guard held - stored > budget + connections * each else { return }
        process.simulation.fail(
            "memory", "\(process.node) holds \(held) bytes for \(connections) connections; its budget is \(budget)")
    }
}

extension Simulation {
    var knownAlarm: String? {
        processes.first { !$0.broker.loop.alarms.alarmedNodes.isEmpty }
            .map { "\($0.node) knows of alarms on \($0.broker.loop.alarms.alarmedNodes)" }
    }

    /// Describes an alarm, or memory that a gateway holds although its clients are idle.
    var heldResource: String? {
        if let knownAlarm { return knownAlarm }
        for process in processes {
            let held = process.broker.loops.reduce(process.broker.loop.clientBudget.heldBytes) {
                $0 + $1.publishedBytes
            }
            guard held == 0 else { return "\(process.node) holds \(held) bytes for its clients" }
        }
        return nil
    }
}
