import Gateway
import MQTTServer
import Primitives
import QueueHost
import QuorumQueue
import Replication

/// Simulates a process's readings of memory and disk use. Only remembered job keys use memory.
struct SimulatedResources {
    private static let keySize: UInt64 = 100

    var isDiskLow = false
    /// Until this time, another program uses all the memory that the limit allows.
    var pressureUntil = Instant.zero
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
            used = limit
        } else if limit < .max {
            used = Self.keySize * UInt64(process.shards.reduce(0) { $0 + $1.queues.rememberedKeyCount })
        }
        if used >= limit && !loop.isShortOfMemory { simulation.coverage.add(.memoryAlarm) }
        let isLow = isDiskLow || simulation.cluster.alarmed == process.node
        return ResourceReading(memoryUsed: used, diskFree: isLow ? 0 : 1 << 40)
    }

    /// Beyond the budget, each connection may hold one message, a socket's buffer, and its deferred input including the
    /// read that filled it. Persistent MQTT sessions have windows of their own.
    private func checkBudget(of process: SimulatedProcess) {
        let loop = process.broker.loop
        let (heldTotal, budget) = (loop.clientBudget.heldBytes, loop.configuration.resourceLimits.clients)
        guard heldTotal > budget else { return }
        process.simulation.coverage.add(.exhaustedBudget)
        let connections = process.broker.loops.map(\.statistics.churn).reduce(0) {
            $0 + Int($1.connectionsOpened - $1.connectionsClosed)
        }
        let deferredBytes = loop.configuration.deferredLimit + largestRead
        let bytesPerConnection = 2 * Int(process.simulation.plan.largestPadding) + 4_096 + deferredBytes
        let sessionBytes = process.broker.loops.reduce(0) { $0 + (($1.bridge as? MQTTRouter)?.storedBytes ?? 0) }
        guard heldTotal - sessionBytes > budget + connections * bytesPerConnection else { return }
        process.simulation.fail(
            "memory", "\(process.node) holds \(heldTotal) bytes for \(connections) connections; its budget is \(budget)"
        )
    }
}
