import Bench
import Primitives

/// Injects a storm's faults by running commands, and restarts the nodes that have exited.
package struct FaultInjector: Sendable {
    let commands: FaultCommands
    let nodes: Int

    package init(commands: FaultCommands, nodes: Int) {
        self.commands = commands
        self.nodes = nodes
    }

    /// Prepares the nodes before the measurement starts.
    ///
    /// - Throws: `faultFailed`, `CancellationError`.
    func prepare(for faults: [FaultKind]) async throws {
        guard faults.contains(where: \.needsDedicatedDisk) else { return }
        for node in 1...nodes {
            if let failure = try await run(["Chaos/slow-disk", String(node), "--prepare"]) {
                throw BenchError.faultFailed(failure)
            }
        }
    }

    /// Injects and heals a fault. `wasInjected` is false if it was skipped; `problem` is nil on success.
    package func injectAndHeal(_ fault: StormFault) async throws -> (wasInjected: Bool, problem: String?) {
        for step in fault.steps(nodes: nodes) {
            switch step {
            case .rest(let time): try await pause(seconds: time.inSeconds)
            case .await(let words):
                guard try await poll(seconds: 30, until: { try await run(words) == nil }) else { return (false, nil) }
            case .run(let commands):
                if let problem = try await runTogether(commands) { return (true, problem) }
            }
        }
        return (true, nil)
    }

    /// Restarts and reports the nodes that exited unexpectedly.
    ///
    /// - Parameter terminatedNodes: the nodes that a fault has just stopped and restarted.
    func restartExitedNodes(except terminatedNodes: Set<Int>) async throws -> [String] {
        var problems: [String] = []
        for node in 1...nodes where !terminatedNodes.contains(node) {
            guard try await run(["Cluster/node", String(node), "pid"]) != nil else { continue }
            problems.append("node \(node) exited unexpectedly")
            if let failure = try await run(["Cluster/node", String(node), "start", "--no-wait"]) {
                problems.append(failure)
            }
        }
        return problems
    }

    /// Returns an error description, or nil on success.
    @discardableResult
    func endFaults() async throws -> String? { try await run(["Chaos/heal", "--quiet"]) }

    /// Ends all faults and brings all nodes back.
    func heal() async throws -> [String] {
        var problems: [String] = []
        if let failure = try await endFaults() { problems.append(failure) }
        // Start all nodes before waiting, because a node may need its peers to become ready.
        for arguments in [["start", "--no-wait"], ["wait"]] {
            for node in 1...nodes {
                if let failure = try await run(["Cluster/node", String(node)] + arguments) { problems.append(failure) }
            }
        }
        return problems
    }

    /// Kills and restarts all nodes, so that only the state on disk survives.
    func restartAll() async throws -> [String] {
        let fault = StormFault(kind: .killAll, node: 1, milliseconds: 0)
        let outcome = try await injectAndHeal(fault)
        return [outcome.problem].compactMap(\.self) + (try await heal())
    }

    // MARK: Commands

    /// Returns nil if the command succeeds, and otherwise the command with its last line of output.
    private func run(_ words: [String]) async throws -> String? {
        let commandResult = try await ChildCommand.run(commands.arguments(words), seconds: 180)
        return commandResult.status == 0 ? nil : "\(commands.text(words)): \(commandResult.lastLine)"
    }

    private func runTogether(_ commands: [[String]]) async throws -> String? {
        try await withThrowingTaskGroup(of: String?.self) { group in
            for words in commands { group.addTask { try await run(words) } }
            var problem: String?
            for try await result in group { problem = problem ?? result }
            return problem
        }
    }
}
