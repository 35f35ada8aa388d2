import Bench
import Primitives

/// Injects a storm's faults by running commands, and restarts the nodes that have exited.
struct StormDirector: Sendable {
    let commands: FaultCommands
    let nodes: Int

    /// Gives the nodes what the faults need, before anything is measured.
    ///
    /// - Throws: `faultFailed`, `CancellationError`.
    func prepare(for faults: [StormFaultKind]) async throws {
        guard faults.contains(where: \.needsOwnDisk) else { return }
        for node in 1...nodes {
            if let why = try await run(["Chaos/slow-disk", String(node), "--prepare"]) {
                throw BenchError.faultFailed(why)
            }
        }
    }

    /// Makes a fault and takes it back. Nil when that went as it should, else why not; false for one that was left out.
    func play(_ fault: StormFault) async throws -> (wasMade: Bool, problem: String?) {
        for step in fault.steps(nodes: nodes) {
            switch step {
            case .rest(let time): try await pause(seconds: time.inSeconds)
            case .await(let words):
                guard try await waitFor(words) else { return (false, nil) }
            case .run(let commands):
                if let problem = try await runTogether(commands) { return (true, problem) }
            }
        }
        return (true, nil)
    }

    /// Nodes that have ended by themselves; they are started again.
    ///
    /// - Parameter downed: those that a fault has just ended and started.
    func restartExitedNodes(except downed: Set<Int>) async throws -> [String] {
        var problems: [String] = []
        for node in 1...nodes where !downed.contains(node) {
            guard try await run(["Cluster/node", String(node), "pid"]) != nil else { continue }
            problems.append("node \(node) exited unexpectedly")
            if let why = try await run(["Cluster/node", String(node), "start", "--no-wait"]) { problems.append(why) }
        }
        return problems
    }

    /// Ends all faults. Nil when that went as it should, else why not.
    @discardableResult
    func endFaults() async throws -> String? { try await run(["Chaos/heal", "--quiet"]) }

    /// Ends all faults and brings all nodes back.
    func heal() async throws -> [String] {
        var problems: [String] = []
        if let why = try await endFaults() { problems.append(why) }
        // All at once: one may need the others to serve.
        for arguments in [["start", "--no-wait"], ["wait"]] {
            for node in 1...nodes {
                if let why = try await run(["Cluster/node", String(node)] + arguments) { problems.append(why) }
            }
        }
        return problems
    }

    /// Kills all nodes and brings them back: what is on the disks is all there is.
    func restartAll() async throws -> [String] {
        let fault = StormFault(kind: .killAll, node: 1, milliseconds: 0)
        let played = try await play(fault)
        return [played.problem].compactMap(\.self) + (try await heal())
    }

    // MARK: Commands

    /// Returns nil if the command succeeds, and otherwise the command with its last line of output.
    private func run(_ words: [String]) async throws -> String? {
        let answer = try await ChildCommand.run(commands.arguments(words), seconds: 180)
        return answer.status == 0 ? nil : "\(commands.text(words)): \(answer.lastLine)"
    }

    private func runTogether(_ commands: [[String]]) async throws -> String? {
        try await withThrowingTaskGroup(of: String?.self) { group in
            for words in commands { group.addTask { try await run(words) } }
            var problem: String?
            for try await result in group { problem = problem ?? result }
            return problem
        }
    }

    private func waitFor(_ words: [String]) async throws -> Bool {
        let deadline = Instant.now() + .seconds(30)
        while try await run(words) != nil {
            guard Instant.now() < deadline else { return false }
            try await pause(seconds: 0.2)
        }
        return true
    }
}
