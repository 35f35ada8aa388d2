import Gateway
import Hummingbird
import NodeRuntime
import Primitives
import Topology

/// Makes a cluster have what a document defines. Nothing is deleted, and a queue or exchange that exists stays as it
/// is, so that a document can be taken in again.
struct DefinitionsImport {
    let view: NodeView
    /// Whether to leave out what cannot be taken, and take the rest.
    let skipsUnsupported: Bool

    /// Steps taken together.
    private static let batchSize = 128

    /// Checks everything as the metadata are now, then takes one step after the other.
    ///
    /// - Throws: `DefinitionsRefused` with all that cannot be taken: nothing of the document is there. An `HTTPError`
    ///   for what somebody else's changes of the metadata made impossible meanwhile. `ProposeFailure` or
    ///   `NodeView.Timeout` when the cluster did not answer in time: it can be done again.
    func run(_ definitions: ImportedDefinitions) async throws -> DefinitionsReport {
        let dryRun = try await simulate(definitions)
        guard skipsUnsupported || dryRun.refusals.isEmpty else {
            throw DefinitionsRefused(refusals: dryRun.refusals)
        }
        for steps in dryRun.batches { try await apply(steps) }
        var notes: [String] = []
        for link in definitions.links {
            if let note = try await LinkChanges(view: view).importLink(link) { notes.append("\(link.item): \(note)") }
        }
        return DefinitionsReport(kept: definitions.kept + notes, skipped: dryRun.skipped + definitions.unknownFields)
    }

    /// Reports what an import would skip, without changing anything. Unknown members do not stop an import, so they
    /// are listed with what has no effect.
    func check(_ definitions: ImportedDefinitions) async throws -> DefinitionsReport {
        let skipped = try await simulate(definitions).skipped
        return DefinitionsReport(kept: definitions.kept + definitions.unknownFields, skipped: skipped)
    }

    /// What would become of steps.
    private struct DryRun {
        /// Those that can be taken.
        var batches: [[DefinitionStep]] = []
        var refusals: [DefinitionsRefusal]
        /// What needs something that was refused.
        var consequences: [DefinitionsRefusal] = []

        var skipped: [String] { (refusals + consequences).map(\.description) }
    }

    private func simulate(_ definitions: ImportedDefinitions) async throws -> DryRun {
        let batches = definitions.stages.flatMap { stage in
            stride(from: 0, to: stage.count, by: DefinitionsImport.batchSize).map {
                Array(stage[$0..<min($0 + DefinitionsImport.batchSize, stage.count)])
            }
        }
        // When this node knows of a command, it knows of all before it: here one that changes nothing.
        _ = try await view.propose { .nodeIncarnation($0.nodeID, $0.incarnation) }
        var dryRun = DryRun(refusals: definitions.refusals)
        var changes: [Change] = []
        for (number, steps) in batches.enumerated() {
            let found = try await view.read { broker in
                var refusals: [DefinitionsRefusal] = []
                let changes = DefinitionsImport.changes(for: steps, in: number, broker, &refusals)
                return (changes, refusals)
            }
            changes += found.0
            dryRun.refusals += found.1
        }
        let topology = try await view.read { $0.topology }
        dryRun.batches = batches.map { _ in [] }
        var missing = Set(dryRun.refusals.map(\.item))
        for (change, outcome) in zip(changes, topology.dryRun(changes.map(\.command))) {
            do {
                try outcome.checkImported()
                dryRun.batches[change.batch].append(change.step)
            } catch {
                let refusal = DefinitionsRefusal(change.step.item, error)
                if case .notFound(let resource) = outcome, missing.contains("\(resource)") {
                    dryRun.consequences.append(refusal)
                } else {
                    dryRun.refusals.append(refusal)
                }
                missing.insert(refusal.item)
            }
        }
        return dryRun
    }

    /// A step, and the command that takes it.
    private struct Change {
        var step: DefinitionStep
        var batch: Int
        var command: TopologyCommand
    }

    /// The changes to propose for steps; none for those that are taken already.
    private static func changes(
        for steps: [DefinitionStep], in batch: Int = 0, _ broker: NodeBroker, _ refusals: inout [DefinitionsRefusal]
    ) -> [Change] {
        steps.enumerated().compactMap { number, step in
            do {
                guard let command = try step.command(broker, number: number, &refusals) else { return nil }
                guard command.isReadable else {
                    throw HTTPError(.badRequest, message: "a name or value is too long, or has too many items")
                }
                return Change(step: step, batch: batch, command: command)
            } catch {
                refusals.append(DefinitionsRefusal(step.item, error))
                return nil
            }
        }
    }

    private func apply(_ steps: [DefinitionStep]) async throws {
        try await view.ask(within: NodeView.changeLimit) {
            (broker, done: @escaping (Result<Void, any Error>) -> Void) in
            // They were said before.
            var refusals: [DefinitionsRefusal] = []
            let changes = DefinitionsImport.changes(for: steps, broker, &refusals)
            guard !changes.isEmpty else { return done(.success(())) }
            var missing = changes.count
            for change in changes {
                broker.propose(change.command) { result in
                    missing -= 1
                    do {
                        let outcome = try result.get()
                        do {
                            try outcome.checkImported()
                        } catch let error as HTTPError {
                            let refusal = DefinitionsRefusal(change.step.item, error)
                            throw HTTPError(error.status, message: refusal.description)
                        }
                        if missing == 0 { done(.success(())) }
                    } catch {
                        // The first one counts.
                        done(.failure(error))
                    }
                }
            }
        }
    }
}

extension DefinitionStep {
    /// The change to propose; nil when there is nothing to do.
    ///
    /// - Parameters:
    ///   - number: of the step among those that are taken together.
    ///   - refusals: gets what the change leaves out of the item.
    fileprivate func command(
        _ broker: NodeBroker, number: Int, _ refusals: inout [DefinitionsRefusal]
    ) throws -> TopologyCommand? {
        switch change {
        case .put(let fixed): return fixed
        case .user(var user):
            user.passwordHash = broker.topology.user(user.name)?.passwordHash
            return .putUser(user)
        case .virtualHost(let name, let definition):
            return .putVirtualHost(
                try VirtualHostRecord(name, definition: definition, broker.topology.virtualHost(name)))
        case .queue(let queue):
            guard broker.topology.queue(queue.name, vhost: queue.vhost) == nil else { return nil }
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let (declaration, problems) = try queue.declaration(loop)
            refusals += problems.map { DefinitionsRefusal(item, $0) }
            return .declareQueue(queue.lead(declaration, by: { broker.isUp($0) }, number))
        }
    }
}

extension TopologyCommand {
    /// Whether the cluster's nodes can read it: names and values have bounds.
    var isReadable: Bool {
        var writer = ByteWriter()
        TopologyRequest(id: .none, command: self).encode(into: &writer)
        return writer.withUnsafeBytes { (try? TopologyRequest.validate($0)) != nil }
    }
}

extension TopologyOutcome {
    /// Nothing when the cluster has the item, be it with other properties.
    fileprivate func checkImported() throws {
        switch self {
        case .inequivalent, .locked: return
        case .notFound(let resource): throw HTTPError(.badRequest, message: "there is no \(resource)")
        default: try check()
        }
    }
}
