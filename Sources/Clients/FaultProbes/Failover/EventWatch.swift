import AMQPClient
import Bench
import ManagementClient
import ManagementFormat
import Primitives

/// Asks Warren's nodes what has happened to the queue of one trial.
struct EventWatch: Sendable {
    private let observer: ClusterObserver
    private let queue: String
    private let vhost: String
    private let leader: (node: Int, name: String)
    /// For each surviving node, the sequence number of its first event during the trial.
    private var firstEvents: [(node: Int, sequence: UInt64)] = []

    /// Call before the fault. Returns nil without an observer.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    init?(_ options: FailoverOptions, queue: String, leader: Int) async throws {
        guard let observer = options.observer else { return nil }
        func journal(_ node: Int) async throws -> JournalView {
            try await observer.get(["warren", "events"], query: "after=\(UInt64.max)", from: node).decoded()
        }
        (self.observer, self.queue, vhost) = (observer, queue, options.addresses[0].virtualHost)
        self.leader = (leader, try await journal(leader).node)
        for node in options.survivors(leader: leader) {
            firstEvents.append((node, try await journal(node).next_sequence))
        }
    }

    private func journals() async throws -> [(answer: JournalView, isComplete: Bool)] {
        var journals: [(JournalView, Bool)] = []
        for (node, sequence) in firstEvents {
            let query = "after=\(max(1, sequence) - 1)"
            let answer: JournalView = try await observer.get(["warren", "events"], query: query, from: node).decoded()
            journals.append((answer, answer.first_sequence <= sequence))
        }
        return journals
    }

    /// Whether a surviving node has reported this event of the queue, or has discarded events that may have.
    func has(_ event: String) async throws -> Bool {
        try await journals().contains { answer, isComplete in
            !isComplete && event == "committed" || answer.events.contains { $0.event == event && $0.queue == queue }
        }
    }

    /// Whether all surviving nodes report that every queue has a leader.
    func allHaveLeaders() async throws -> Bool {
        try await journals().allSatisfy { $0.answer.leaderless_groups == 0 }
    }

    /// When all queues had leaders again.
    ///
    /// - Parameter fault: microseconds since 1970.
    func elections(since fault: UInt64) async throws -> FailoverStages {
        let journals = try await journals()
        var stages = FailoverStages()
        stages.isIncomplete = journals.contains { !$0.isComplete }
        for event in journals.flatMap(\.answer.events) where event.event == "all_led" {
            guard let groups = event.groups, event.microseconds >= fault else { continue }
            stages.allLed = max(stages.allLed ?? .zero, .microseconds(event.microseconds - fault))
            stages.queues = max(stages.queues, groups)
        }
        if journals.contains(where: { $0.answer.leaderless_groups != 0 }) { stages.allLed = nil }
        return stages
    }

    /// Waits until the old leader reaches the survivors' current commit indexes.
    ///
    /// - Returns: false if the nodes do not report commit indexes, or after `seconds`.
    func awaitCatchUp(of queues: [String], seconds: Double) async throws -> Bool {
        func commitIndex(of queue: String, at node: Int) async -> UInt64? {
            let answer = try? await observer.get(["warren", "raft", vhost, queue], query: "local=true", from: node)
            return try? answer?.decoded(as: RaftState.self).nodes.first?.replica?.commit_index
        }
        for queue in queues {
            var (target, index): (UInt64?, UInt64?) = (nil, nil)
            for (node, _) in firstEvents where target == nil { target = await commitIndex(of: queue, at: node) }
            guard let target else { return false }
            try await poll(seconds: seconds) {
                index = await commitIndex(of: queue, at: leader.node)
                return index ?? .max >= target
            }
            guard let index, index >= target else { return false }
        }
        return !queues.isEmpty
    }

    /// The nodes' own record of the failover, from the first survivor that has it.
    func timeline(fault: UInt64) async -> TrialTimeline? {
        for (node, _) in firstEvents {
            let failovers = (try? await QueueFailovers(observer.client(node), vhost: vhost, queue: queue))?.all ?? []
            if let timeline = TrialTimeline(among: failovers, leader: leader.name, fault: fault) { return timeline }
        }
        return nil
    }
}
