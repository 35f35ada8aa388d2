import Primitives
import QueueHost
import Replication
import StreamLog

/// The thread of a process that runs the jobs on its streams' files, in order.
final class SimulatedStreamFiles {
    private unowned let process: SimulatedProcess
    private let store: StreamStore<VirtualDisk>
    private var waiting = Ring<(job: StreamJob, shard: Int)>()

    init(_ process: SimulatedProcess) {
        self.process = process
        store = StreamStore(disk: process.disk)
    }

    func run(_ jobs: [StreamJob], of shard: Int) {
        let isIdle = waiting.isEmpty
        for job in jobs { waiting.append((job, shard)) }
        if isIdle { startNext() }
    }

    private func startNext() {
        guard let (job, shard) = waiting.first else { return }
        let plan = process.simulation.plan
        let time = if case .sync = job.work { plan.sync } else { plan.write }
        process.thread(after: process.scaled(time)) { [unowned self] in
            let replicas = process.simulation.streams?.replicas
            if case .remove = job.work { replicas?.willRemove(job.group, on: process.node) }
            if case .trim(let offset) = job.work { replicas?.willTrim(job.group, before: offset, on: process.node) }
            let result = job.run(on: store)
            waiting.popFirst()
            process.loop(after: .microseconds(5)) { [unowned process] in
                process.shard.workers.run(on: shard, now: process.now) {
                    $0.queues.streams.finished(job.id, result, now: $0.now)
                }
                process.setNeedsFlush()
            }
            startNext()
        }
    }
}
