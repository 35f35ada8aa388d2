import LogStore
import Primitives
import QueueHost
import Replication
import StreamLog

struct SpaceCheck: SimulationComponent {
    unowned let simulation: Simulation

    /// Describes a disk that holds more than it needs. Damaged disks are exempt, because unreadable data stays.
    var overfullDisk: String? {
        for process in processes where !simulation.wasDamaged(process.node) {
            if let excess = excess(of: process) { return "\(process.node): \(excess)" }
        }
        return nil
    }

    /// Raises the disk alarm on all nodes, which must then release nearly all obsolete entries.
    func checkDiskAlarm() {
        var uncheckedProcesses = processes.filter { !simulation.wasDamaged($0.node) }
        let limit = plan.shard.obsoleteLogLimit / 64
        simulation.eventually("a disk alarm frees what can be freed", within: .seconds(10)) {
            // The end of an earlier fault may clear the alarm.
            for process in uncheckedProcesses { process.broker.resources.isDiskLow = true }
            // Credit changes keep adding entries, so each node has to meet the limit only once, at any time.
            let excess = { obsoleteExcess(of: $0, limit: limit) ?? linkedExcess(of: $0) }
            uncheckedProcesses.removeAll { excess($0) == nil }
            return uncheckedProcesses.first.map { "\($0.node): \(excess($0) ?? "")" }
        }
    }

    /// Describes retired log segments that streams keep through hard links, although they hardly use them.
    private func linkedExcess(of process: SimulatedProcess) -> String? {
        let names = (try? process.disk.list()) ?? []
        // A segment that cannot be read to its end stays, because it may hold the last copy of any later record.
        guard !names.contains(where: { StreamFileName($0) != nil && process.disk.hasUnreadableSector($0) }) else {
            return nil
        }
        let files = { (names: [String]) in Set(names.compactMap(process.disk.find)) }
        let isLink = { (name: String) in name.hasSuffix(".shared") }
        let retiredFiles = files(names.filter(isLink)).subtracting(files(names.filter { !isLink($0) }))
        let keptBytes = retiredFiles.reduce(0) { $0 + process.disk.count(of: $1) }
        let streamBytes = process.replicaGroups.reduce(0) {
            $0 + Int(process.shard(of: $1).queues.monitor.streamSummary(of: $1)?.diskBytes ?? 0)
        }
        guard keptBytes * SharingPolicy().minPercentInUseDuringAlarm > streamBytes * 100 else { return nil }
        return "streams of \(streamBytes) bytes keep \(keptBytes) bytes of log segments"
    }

    /// Beyond the node's limit, a group may keep only those obsolete entries that are cheaper than its snapshot.
    private func obsoleteExcess(of process: SimulatedProcess, limit: Int) -> String? {
        let obsoleteBytes = process.replicaGroups.reduce(0) { sum, group in
            let inspector = process.shard(of: group).inspector
            let keptBytes = inspector.locations(of: group).reduce(0) { $0 + Int($1.length) }
            return sum + max(0, keptBytes - inspector.neededBytes(of: group) - inspector.stateSize(of: group) - 512)
        }
        return obsoleteBytes > limit ? "\(obsoleteBytes) bytes of obsolete entries; the limit is \(limit)" : nil
    }

    private func excess(of process: SimulatedProcess) -> String? {
        if let excess = obsoleteExcess(of: process, limit: plan.shard.obsoleteLogLimit) { return excess }
        let accounts = process.log.segmentUsages
        let segment = process.log.configuration.segmentSize
        let liveBytes = accounts.reduce(0) { $0 + $1.liveBytes }
        // A log may grow until a snapshot is worthwhile, and then by one entry of the largest size.
        let group = 4 * plan.shard.snapshotThreshold + 3 * Int(plan.largestPadding) + (64 << 10)
        let groups = process.replicaGroups.count + 1
        // Messages over their delivery limit stay until an operator removes them.
        let neededBytes = process.replicaGroups.reduce(0) { $0 + process.shard(of: $1).inspector.neededBytes(of: $1) }
        if liveBytes - neededBytes > groups * group {
            return "\(liveBytes) live bytes in \(groups) groups that need \(neededBytes)"
        }
        let size = accounts.reduce(0) { $0 + ($1.isSealed ? $1.size : 0) }
        if size > 3 * segment + 4 * liveBytes { return "\(size) bytes of segments for \(liveBytes) live ones" }
        let files =
            (try? process.disk.list())?.count { StreamFileName($0) == nil && !$0.hasPrefix("known-stores") } ?? 0
        if files > accounts.count + 6 { return "\(files) files for \(accounts.count) segments" }
        return nil
    }
}
