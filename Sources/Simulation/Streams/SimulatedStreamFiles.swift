import Primitives
import QueueHost
import StreamLog

/// The thread of a process that runs the jobs on its streams' files, in order.
final class SimulatedStreamFiles {
    private unowned let process: SimulatedProcess
    private let store: StreamStore<VirtualDisk>
    private var waiting = Ring<StreamJob>()

    init(_ process: SimulatedProcess) {
        self.process = process
        store = StreamStore(disk: process.disk)
    }

    func run(_ jobs: [StreamJob]) {
        let isIdle = waiting.isEmpty
        for job in jobs { waiting.append(job) }
        if isIdle { startNext() }
    }

    private func startNext() {
        guard let job = waiting.first else { return }
        let plan = process.simulation.plan
        let time = if case .sync = job.work { plan.sync } else { plan.write }
        process.thread(after: process.scaled(time)) { [unowned self] in
            let result = job.run(on: store)
            waiting.popFirst()
            process.loop(after: .microseconds(5)) { [unowned process] in
                process.shard.queues.streams.finished(job.id, result, now: process.now)
                process.setNeedsFlush()
            }
            startNext()
        }
    }
}
