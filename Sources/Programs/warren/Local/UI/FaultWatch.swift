import Bench
import FaultProbes
import LocalCluster
import Primitives
import Synchronization

/// Logs a cluster's faults with their outages. The UI's actions are logged directly. Other faults, including a crash or
/// a plain `kill`, are found by comparing the cluster's condition with the previous one.
final class FaultWatch: Sendable {
    private struct State {
        var log = FaultLog()
        var condition: ClusterCondition
        var observedAt = Instant.now()
        /// Set during an action, whose effects must not be logged a second time.
        var isActionRunning = false

        mutating func add(_ text: String, isRepair: Bool, at time: Instant) {
            log.add(text, isRepair: isRepair, at: time.nanoseconds / 1_000, date: WallClock().microseconds(at: time))
        }
    }

    private let cluster: Cluster
    private let state: Mutex<State>

    init(_ cluster: Cluster) {
        self.cluster = cluster
        state = Mutex(State(condition: ClusterCondition(cluster)))
    }

    @discardableResult
    func observe() -> (ClusterCondition, FaultLog) {
        state.withLock { state in
            let now = Instant.now()
            let condition = ClusterCondition(cluster)
            // A change is logged at the previous observation's time, so that its whole outage comes after it.
            for change in condition.changes(since: state.condition) where !state.isActionRunning {
                state.add(change.text, isRepair: change.isRepair, at: state.observedAt)
            }
            state.condition = condition
            state.observedAt = now
            if state.log.isMeasuring(at: now.nanoseconds / 1_000) {
                state.log.measure(cluster.load.isRunning ? LocalLoad(cluster).totals?.gaps : nil)
            }
            return (condition, state.log)
        }
    }

    /// Logs an action that is about to take effect. `endAction` must follow.
    func beginAction(_ text: String, isRepair: Bool = false) {
        observe()
        cluster.announce(isRepair ? .repair : .fault, text)
        state.withLock { state in
            state.isActionRunning = true
            state.add(text, isRepair: isRepair, at: .now())
        }
    }

    func endAction() {
        observe()
        state.withLock { $0.isActionRunning = false }
    }
}
