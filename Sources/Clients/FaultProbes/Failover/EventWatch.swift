import Bench
import Primitives

/// Asks the nodes for the events of one trial.
actor EventWatch {
    private let observer: any ClusterObserver
    private let leader: Int
    private let survivors: [Int]
    /// The last events before the trial.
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
        leaderName = try await ask(leader, after: .max).node
        for node in survivors { lastSequences[node] = try await ask(node, after: .max).lastSequence }
    }

    /// Whether every queue has a leader, as all survivors see it.
    func isAllLed() async throws -> Bool {
        for node in survivors where try await ask(node, after: .max).leaderless > 0 { return false }
        return true
    }

    /// Whether another node has led the queue since `begin`.
    func hasMoved(_ queue: String) async throws -> Bool {
        for node in survivors {
            let told = try await ask(node, after: lastSequences[node] ?? 0)
            if told.events.contains(where: { $0.kind == .elected(queue: queue) }) { return true }
        }
        return false
    }

    /// What happened since `begin`.
    func stages(of queue: String, fault: UInt64) async throws -> FailoverStages {
        var answers: [NodeEvents] = []
        for node in survivors { answers.append(try await ask(node, after: lastSequences[node] ?? 0)) }
        return FailoverStages(survivors: answers, leader: leaderName, queue: queue, fault: fault)
    }

    /// Waits until the old leader has committed what the survivors have committed now.
    ///
    /// - Returns: false if the nodes do not tell, or after `seconds`.
    func awaitCatchUp(of queues: [String], in vhost: String, seconds: Double) async throws -> Bool {
        let deadline = Instant.now() + Interval(inSeconds: seconds)
        for queue in queues {
            var goal: UInt64?
            for node in survivors where goal == nil {
                goal = await observer.commitIndex(of: queue, in: vhost, at: node)
            }
            guard let goal else { return false }
            while true {
                guard let index = await observer.commitIndex(of: queue, in: vhost, at: leader), Instant.now() < deadline
                else { return false }
                if index >= goal { break }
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

    private func ask(_ node: Int, after sequence: UInt64) async throws -> NodeEvents {
        do {
            return try await observer.events(of: node, after: sequence)
        } catch let error as CancellationError {
            throw error
        } catch {
            throw BenchError.setupFailed("cannot read the event journal of node \(node): \(error)")
        }
    }
}
