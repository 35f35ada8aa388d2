import Primitives
import QueueHost
import Replication
import StreamLog

/// The thread of a process that runs the jobs on its streams' files, in order.
final class SimulatedStreamFiles {
    private unowned let process: SimulatedProcess
    private let store: StreamStore<VirtualDisk>
    private var pendingJobs = Ring<(job: StreamJob, shard: Int)>()

    init(_ process: SimulatedProcess) {
        self.process = process
        var planted = BugSwitch()
        planted.activeBug = process.simulation.plant
        store = StreamStore(disk: process.disk, policy: Self.policy(for: process.simulation.options), planted: planted)
    }

    /// The simulated streams are small, so they share log segments far more readily than those of a server.
    private static func policy(for options: SimulationOptions) -> SharingPolicy {
        var random = SeededRandom(seed: options.seed ^ 0x5_4A2E)
        var policy = SharingPolicy()
        policy.smallestChunk = options.scenario == .sharedLog ? 1 : 32 << random.next(below: 5)
        policy.initialBytes = 0
        policy.bytesPerLink = 0
        policy.minPercentToLink = 0
        policy.minPercentInUse = random.oneIn(2) ? 0 : 50
        policy.graceSteps = Int(random.next(below: 3))
        policy.prefersCompression = false
        return policy
    }

    func run(_ jobs: [StreamJob], of shard: Int) {
        let isIdle = pendingJobs.isEmpty
        for job in jobs { pendingJobs.append((job, shard)) }
        if isIdle { startNext() }
    }

    private func startNext() {
        guard let (job, shard) = pendingJobs.first else { return }
        let plan = process.simulation.plan
        let time = if case .sync = job.work { plan.sync } else { plan.write }
        process.thread(after: process.diskLatency(time)) { [unowned self] in
            let replicas = process.simulation.streams?.replicas
            if case .remove = job.work { replicas?.willRemove(job.group, on: process.node) }
            if case .trim(let offset) = job.work { replicas?.willTrim(job.group, before: offset, on: process.node) }
            let before = store.sharingTotals
            let result = job.run(on: store)
            let after = store.sharingTotals
            process.simulation.coverage.add(.sharedBlock, after.blocks - before.blocks)
            process.simulation.coverage.add(.sharedSegmentCopy, after.copiedSegments - before.copiedSegments)
            pendingJobs.popFirst()
            process.loop(after: .microseconds(5)) { [unowned process] in
                process.shard.at(process.now).workers.run(on: shard) {
                    $0.queues.streams.finished(job.id, result, now: $0.now)
                }
                process.setNeedsFlush()
            }
            startNext()
        }
    }
}
