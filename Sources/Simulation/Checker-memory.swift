import LogStore
import Primitives
import Raft
import Replication

/// What the memory invariant has to remember.
struct MemoryCheck {
    /// The largest single read of any process. A budget may be exceeded by one item.
    var largestRead = 0
    var ticks = 0

    /// Counting all buffers is too slow to be done after every tick.
    static let tickInterval = 16
}

// The entries that a process holds in memory stay within its configured limits.
extension Checker {
    func checkMemory(of process: SimulatedProcess, _ output: ShardOutput) {
        for read in output.reads {
            memory.largestRead = max(memory.largestRead, read.locations.reduce(0) { $0 + Int($1.length) })
        }
        memory.ticks += 1
        guard memory.ticks % MemoryCheck.tickInterval == 0 else { return }
        let limits = simulation.plan.shard
        let use = process.shard.memoryUse
        func check(_ bytes: Int, _ limit: Int, _ name: String) {
            if bytes > limit { fail("memory", "\(process.node) holds \(bytes) bytes \(name); the bound is \(limit)") }
        }
        check(use.cached, limits.cacheLimit + use.undurable, "of recent entries")
        check(use.reading, limits.readBackLimit / 2 + memory.largestRead, "in reads")
        check(use.windows, max(limits.readBackLimit / 2, memory.largestRead), "in read windows")
        checkProposals(of: process, output, undurable: use.undurable)
    }

    /// A leader adds commands to its queues only while the disk backlog is below its limit.
    private func checkProposals(of process: SimulatedProcess, _ output: ShardOutput, undurable: Int) {
        var earlier = undurable
        var hasProposed = false
        for case .entry(let entry) in output.records {
            earlier -= entry.bytes.count
            guard entry.group != .topology, entry.header.kind == .commands,
                process.shard.location(of: entry.group, at: entry.index) == nil,
                let state = process.shard.replicaState(of: entry.group)
            else { continue }
            if state.role == .leader && state.term == entry.term && !state.isVolatile { hasProposed = true }
        }
        guard hasProposed, earlier >= simulation.plan.shard.backlogLimit else { return }
        fail("memory", "\(process.node) proposes entries while \(earlier) bytes wait for its disk")
    }
}
