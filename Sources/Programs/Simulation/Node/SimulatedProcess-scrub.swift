import LogStore
import Primitives
import Replication

extension SimulatedProcess {
    /// Verifies one cold log segment, and schedules the next.
    func scrub() {
        if let job = log.nextScrub() {
            let report = log.scrubbed(job.run(on: disk))
            if !report.isClean {
                simulation.trace.note(node, "scrub found", UInt64(report.segment), UInt64(report.entries.count))
                shard.repair.scrubbed(report, now: now)
                setNeedsFlush()
            }
        }
        loop(after: .milliseconds(400 + random.next(below: 1_200))) { [unowned self] in scrub() }
    }

    /// The location of a needed entry that cannot be read.
    var rottenEntry: EntryLocation? {
        for group in replicaGroups {
            let locations = shard(of: group).inspector.locations(of: group).filter { $0.segment < log.activeSegment }
            for (location, result) in zip(locations, reader.read(locations)) {
                if case .failure = result, shard(of: group).inspector.mayBeRead(location) { return location }
            }
        }
        return nil
    }
}
