import LogStore
import Primitives
import Raft
import Replication

/// Checks that a shard's memory use, and the work that it does in one tick, stay within the configured limits.
struct BoundsCheck: SimulationComponent {
    unowned let simulation: Simulation
    /// The largest single read of any process. A budget may be exceeded by one item.
    private var largestRead = 0
    private var ticks = 0
    private var appliedInTick = 0

    /// Counting all buffers is too slow to be done after every tick.
    private static let tickInterval = 16

    init(_ simulation: Simulation) { self.simulation = simulation }

    mutating func checkTick(of process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) {
        appliedInTick = 0
        checkSentBytes(of: process, output)
        checkMemory(of: process, shard, output)
    }

    /// Checks that a tick sends a peer no more entries once it has reached `tickBytesLimit` for that peer.
    private func checkSentBytes(of process: SimulatedProcess, _ output: ShardOutput) {
        let limit = plan.shard.tickBytesLimit
        guard output.payloads.reduce(0, { $0 + $1.1.count }) > limit else { return }
        var sentBytes: [NodeID: Int] = [:]
        for (peer, payload) in output.payloads {
            for item in PeerPayloadItem.items(of: payload) where item.kind == .raft {
                guard case .append(let append)? = item.raftMessage, append.count > 0 else { continue }
                if let priorBytes = sentBytes[peer], priorBytes >= limit {
                    fail("work", "\(process.node) sends \(peer) more entries after \(priorBytes) bytes in one tick")
                }
                sentBytes[peer, default: 0] += item.content.count
            }
        }
    }

    /// Checks that a tick applies at most `applyLimit` entries to all queues together.
    mutating func noteApplied(_ index: LogIndex, of group: GroupID, at process: SimulatedProcess) {
        guard group != .topology else { return }
        appliedInTick += 1
        guard appliedInTick > plan.shard.applyLimit else { return }
        fail("work", "\(process.node) applies \(appliedInTick) entries in one tick, up to \(index) of \(group)")
    }

    private mutating func checkMemory(of process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) {
        for read in output.reads { largestRead = max(largestRead, read.byteCount) }
        ticks += 1
        guard ticks % BoundsCheck.tickInterval == 0 else { return }
        let limits = plan.shard
        let usage = shard.inspector.memoryUse
        func check(_ bytes: Int, _ limit: Int, _ name: String) {
            if bytes > limit { fail("memory", "\(process.node) holds \(bytes) bytes \(name); the bound is \(limit)") }
        }
        check(usage.cached, limits.cacheLimit + usage.undurable, "of recent entries")
        check(usage.reading, limits.readBackLimit / 2 + largestRead, "in reads")
        check(usage.readBuffers, max(limits.readBackLimit / 2, largestRead), "in read windows")
        checkProposals(of: process, output, undurable: usage.undurable)
    }

    /// Checks that a leader proposes commands only while its disk backlog is below the limit.
    private func checkProposals(of process: SimulatedProcess, _ output: ShardOutput, undurable: Int) {
        var priorBytes = undurable
        var hasProposed = false
        for case .entry(let entry) in output.records {
            priorBytes -= entry.bytes.count
            guard entry.group != .topology, entry.header.kind == .commands,
                process.location(of: entry.group, at: entry.index) == nil, let state = process.state(of: entry.group)
            else { continue }
            if state.role == .leader && state.term == entry.term && !state.isVolatile { hasProposed = true }
        }
        guard hasProposed, priorBytes >= plan.shard.backlogLimit else { return }
        fail("memory", "\(process.node) proposes entries while \(priorBytes) bytes wait for its disk")
    }
}
