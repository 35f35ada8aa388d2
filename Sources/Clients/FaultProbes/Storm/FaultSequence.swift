import Bench

/// Injects the faults of a storm one at a time, for a user's own clients. All nodes are ready before each fault.
package struct FaultSequence: Sendable {
    private let director: StormDirector
    private let plan: StormPlan
    private let calmSeconds: Double

    /// - Parameter kinds: as for ``StormPlan``.
    package init(commands: FaultCommands, nodes: Int, kinds: [StormFaultKind], seed: UInt64, calmSeconds: Double) {
        director = StormDirector(commands: commands, nodes: nodes)
        plan = StormPlan(seed: seed, kinds: kinds, nodes: nodes)
        self.calmSeconds = calmSeconds
    }

    /// Runs until its task is cancelled. A fault that is being held then still has to be ended.
    ///
    /// - Returns: the number of faults that have begun.
    package func run(report: @Sendable (String) -> Void) async -> Int {
        var plan = plan
        var count = 0
        do {
            while true {
                for fault in plan.next().faults {
                    try await pause(seconds: calmSeconds)
                    report(fault.text)
                    count += 1
                    var problems = [try await director.play(fault).problem].compactMap(\.self)
                    try Task.checkCancellation()
                    problems += try await director.restartExitedNodes(except: [])
                    problems += try await director.heal()
                    problems.forEach(report)
                }
            }
        } catch {
            if !Task.isCancelled { report("no further faults: \(error)") }
        }
        return count
    }
}
