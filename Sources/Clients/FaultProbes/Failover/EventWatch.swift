import Bench
import Primitives

/// Asks the nodes for the events of one trial.
actor EventWatch {
    private let observer: any ClusterObserver
    private let leader: Int
    private let survivors: [Int]
    /// For each node, the sequence number of its last event before the trial.
    private var lastSequences: [Int: UInt64] = [:]
    private var leaderName = ""

    /// Node numbers start at 1.
    init(observer: any ClusterObserver, leader: Int, survivors: [Int]) {
        self.observer = observer
        self.leader = leader
        self.survivors = survivors.sorted()
    }

    /// Call before the fault. Earlier events are ignored.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func begin() async throws {
        leaderName = try await fetchEvents(leader, after: .max).node
        for node in survivors { lastSequences[node] = try await fetchEvents(node, after: .max).lastSequence }
    }

    /// Whether all surviving nodes report that every queue has a leader.
    func allHaveLeaders() async throws -> Bool {
        for node in survivors where try await fetchEvents(node, after: .max).leaderless > 0 { return false }
        return true
    }

    /// Whether another node has led the queue since `begin`.
    func hasMoved(_ queue: String) async throws -> Bool {
        for node in survivors {
            let response = try await fetchEvents(node, after: lastSequences[node] ?? 0)
            if response.events.contains(where: { $0.kind == .elected(queue: queue) }) { return true }
        }
        return false
    }

    func stages(of queue: String, fault: UInt64) async throws -> FailoverStages {
        var responses: [NodeEvents] = []
        for node in survivors { responses.append(try await fetchEvents(node, after: lastSequences[node] ?? 0)) }
        return FailoverStages(survivors: responses, leader: leaderName, queue: queue, fault: fault)
    }

    /// Waits until the old leader reaches the survivors' current commit indexes.
    ///
    /// - Returns: false if the nodes do not report commit indexes, or after `seconds`.
    func awaitCatchUp(of queues: [String], in vhost: String, seconds: Double) async throws -> Bool {
        let deadline = Instant.now() + Interval(inSeconds: seconds)
        for queue in queues {
            var targetIndex: UInt64?
            for node in survivors where targetIndex == nil {
                targetIndex = await observer.commitIndex(of: queue, in: vhost, at: node)
            }
            guard let targetIndex else { return false }
            while true {
                guard let index = await observer.commitIndex(of: queue, in: vhost, at: leader), Instant.now() < deadline
                else { return false }
                if index >= targetIndex { break }
                try await pause(seconds: 0.05)
            }
        }
        return !queues.isEmpty
    }

    /// The nodes' own record of the failover, from the first survivor that has it.
    func timeline(of queue: String, in vhost: String, fault: UInt64) async -> TrialTimeline? {
        for node in survivors {
            let failovers = await observer.failovers(of: queue, in: vhost, at: node)
            if let timeline = TrialTimeline(among: failovers, leader: leaderName, fault: fault) { return timeline }
        }
        return nil
    }

    private func fetchEvents(_ node: Int, after sequence: UInt64) async throws -> NodeEvents {
        do {
            return try await observer.events(of: node, after: sequence)
        } catch let error as CancellationError {
            throw error
        } catch {
            throw BenchError.setupFailed("cannot read the event journal of node \(node): \(error)")
        }
    }
}
