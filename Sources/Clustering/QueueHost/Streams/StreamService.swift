package import Primitives
import QueueClient
import Replication
import StreamLog
import Topology

/// Runs the stream replicas of a shard, and holds what they share: the jobs on their files, and their memory budget.
package final class StreamService {
    /// The scrub verifies this much of the files at this interval, which is about 85 GB a day.
    private static let scrubBytes = 2 << 20
    private static let scrubInterval = Interval.seconds(2)

    unowned let queues: QueueService
    let host: MachineHost
    /// The stream replicas of this shard. No behaviour may depend on the iteration order.
    private(set) var replicas: [GroupID: StreamReplica] = [:]
    private var completions: [UInt64: (StreamJob.Result) -> Void] = [:]
    private var isScrubbing = false
    private var isFreeingSpace = false
    /// The bytes of chunks in memory that are not in the files yet.
    var unwrittenBytes = 0
    var writtenBytes = 0
    /// The limit on `unwrittenBytes`, and separately on `writtenBytes`.
    let memoryLimit: Int
    var fetchCount = 0
    var loggedAppendCount = 0
    /// The bug that the simulator has planted. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    init(_ queues: QueueService) {
        self.queues = queues
        host = queues.host
        memoryLimit = queues.configuration.cacheLimit / 2
    }

    func replica(of group: GroupID) -> StreamReplica {
        if let existingReplica = replicas[group] { return existingReplica }
        let replica = StreamReplica(group, service: self)
        replicas[group] = replica
        startScrub()
        return replica
    }

    func remove(_ group: GroupID) {
        guard let replica = replicas.removeValue(forKey: group) else { return }
        replica.end()
        submit(.remove, for: group) { _ in }
    }

    /// Deletes the files of streams whose replicas were removed just before a crash.
    func removeOrphans() {
        submit(.list, for: .topology) { [unowned self] result in
            for group in result.groups where host.hosts(group) && !host.hasReplica(of: group) {
                let hasMoved = host.topology.queue(group: group).map { $0.replica(on: host.node) == nil } ?? false
                if hasMoved || host.topology.isDeleted(group) { submit(.remove, for: group) { _ in } }
            }
        }
    }

    // MARK: Jobs

    func submit(_ work: StreamJob.Work, for group: GroupID, then completion: @escaping (StreamJob.Result) -> Void) {
        let job = StreamJob(id: host.nextRequestID(), group: group, work: work)
        completions[job.id] = completion
        queues.output.streamJobs.append(job)
    }

    /// Handles the result of an item of `QueueOutput.streamJobs`.
    package func finished(_ id: UInt64, _ result: StreamJob.Result, now: Instant) {
        host.advance(to: now)
        completions.removeValue(forKey: id)?(result)
    }

    // MARK: Requests

    func receive(_ query: StreamReplicaRequest, group: GroupID) {
        // Answer a fetch even without a state machine, because other replicas wait to learn which records this one
        // lacks.
        if case .fetch = query.request, host.hasReplica(of: group) { return replica(of: group).server.answer(query) }
        guard let queue = queues.queues[group] else { return refuse(query, group: group) }
        if query.request.needsLeader {
            if queue.leadership != nil { queue.beginRead(.stream(query)) } else { refuse(query, group: group) }
        } else if let stream = queue.stream {
            stream.server.answer(query)
        } else {
            refuse(query, group: group)
        }
    }

    /// Sends a request to another replica, and returns the ID that its answer will have.
    func sendRequest(_ peer: NodeID, _ request: StreamRequest, group: GroupID) -> UInt64 {
        let query = StreamReplicaRequest(
            request, from: GatewayID(node: host.node, loop: StreamRepair.loop),
            host.incarnation(of: host.node) ?? Incarnation(0), serial: host.nextRequestID())
        queues.send(.stream(query), group: group, to: peer, now: host.now)
        return query.id
    }

    func refuse(_ query: StreamReplicaRequest, group: GroupID) {
        host.expediteElection(of: group)
        reply(.unavailable(leader: host.leaderHint(for: group).node), to: query, group: group)
    }

    func reply(_ reply: StreamReply, to query: StreamReplicaRequest, group: GroupID) {
        queues.deliver([(query.gateway, .stream(StreamAnswer(reply, to: query)))], group: group)
    }

    // MARK: Timers

    func timerFired(_ group: GroupID) {
        guard group == .topology else { return replicas[group]?.timerFired() ?? () }
        guard drivesScrub else {
            isScrubbing = false
            return
        }
        submit(.scrub(byteLimit: StreamService.scrubBytes), for: .topology) { [unowned self] result in
            for group in result.groups {
                host.workers.run(for: group) { $0.queues.streams.replicas[group]?.refreshInventory() }
            }
            if host.hasDiskAlarm && !isFreeingSpace { freeSpace() }
            scheduleScrub()
        }
    }

    /// Frees disk space in steps until nothing is left to free, even if the disk alarm ends meanwhile.
    private func freeSpace() {
        invariant(!isFreeingSpace, "one job frees space at a time")
        isFreeingSpace = true
        submit(.freeSpace, for: .topology) { [unowned self] result in
            if result.space == .lacksRoom { host.borrowSegment() }
            isFreeingSpace = false
            if result.space == .unfinished { freeSpace() }
        }
    }

    /// Whether this shard runs the scrub. The main shard does so for all, and assumes that its workers have streams.
    private var drivesScrub: Bool { host.hosts(.topology) && !(replicas.isEmpty && host.workers.isEmpty) }

    func startScrub() {
        if !isScrubbing && drivesScrub { scheduleScrub() }
    }

    private func scheduleScrub() {
        isScrubbing = true
        queues.timers.streams.insert(.topology, at: host.now + StreamService.scrubInterval)
    }
}
