import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// Imports definitions. Nothing is deleted and existing queues and exchanges are unchanged, so it can be repeated.
struct DefinitionsImport {
    let view: NodeView
    let skipsUnsupported: Bool

    private static let batchSize = 128

    /// Validates the whole document against the current metadata, and then applies it.
    ///
    /// - Throws: `DefinitionsRefused` with all rejected items, before any change. `HTTPError` if a concurrent change
    ///   made an item invalid. `ProposeFailure` or `NodeView.Timeout` on a timeout, after which a retry is safe.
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
        return DefinitionsReport(
            kept: definitions.warnings + notes, skipped: dryRun.skipped + definitions.unknownFields)
    }

    /// Reports the items that an import would skip, without changing anything. Unknown fields do not stop an import, so
    /// they are listed with the items that have no effect.
    func check(_ definitions: ImportedDefinitions) async throws -> DefinitionsReport {
        let skipped = try await simulate(definitions).skipped
        return DefinitionsReport(kept: definitions.warnings + definitions.unknownFields, skipped: skipped)
    }

    private struct DryRun {
        var batches: [[DefinitionStep]] = []
        var refusals: [DefinitionsRefusal]
        /// Items that fail only because they depend on a rejected item.
        var dependentRefusals: [DefinitionsRefusal] = []

        var skipped: [String] { (refusals + dependentRefusals).map(\.description) }
    }

    private func simulate(_ definitions: ImportedDefinitions) async throws -> DryRun {
        let batches = definitions.stages.flatMap { $0.batches(of: DefinitionsImport.batchSize) }.map { Array($0) }
        // A no-op command is a read barrier: once it is applied, this node has all earlier metadata changes.
        _ = try await view.propose { .nodeIncarnation($0.nodeID, $0.incarnation) }
        var dryRun = DryRun(refusals: definitions.refusals)
        var changes: [Change] = []
        for (number, steps) in batches.enumerated() {
            let batchResult = try await view.read { broker in
                var refusals: [DefinitionsRefusal] = []
                let changes = DefinitionsImport.changes(for: steps, in: number, broker, &refusals)
                return (changes, refusals)
            }
            changes += batchResult.0
            dryRun.refusals += batchResult.1
        }
        let topology = try await view.read { $0.topology }
        dryRun.batches = batches.map { _ in [] }
        var outstanding = Set(dryRun.refusals.map(\.item))
        for (change, outcome) in zip(changes, topology.dryRun(changes.map(\.command))) {
            do {
                try outcome.checkImported()
                dryRun.batches[change.batch].append(change.step)
            } catch {
                let refusal = DefinitionsRefusal(change.step.item, error)
                if case .notFound(let resource) = outcome, outstanding.contains("\(resource)") {
                    dryRun.dependentRefusals.append(refusal)
                } else {
                    dryRun.refusals.append(refusal)
                }
                outstanding.insert(refusal.item)
            }
        }
        return dryRun
    }

    private struct Change {
        var step: DefinitionStep
        var batch: Int
        var command: TopologyCommand
    }

    /// Converts import steps to metadata commands, skipping queues that already exist.
    private static func changes(
        for steps: [DefinitionStep], in batch: Int = 0, _ broker: NodeBroker, _ refusals: inout [DefinitionsRefusal]
    ) -> [Change] {
        steps.enumerated().compactMap { number, step in
            do {
                guard let command = try step.command(broker, number: number, &refusals) else { return nil }
                guard command.isDecodable else {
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
        try await view.ask {
            (broker, done: @escaping (Result<Void, any Error>) -> Void) in
            // The dry run has already reported these refusals.
            var refusals: [DefinitionsRefusal] = []
            let changes = DefinitionsImport.changes(for: steps, broker, &refusals)
            guard !changes.isEmpty else { return done(.success(())) }
            var outstanding = changes.count
            for change in changes {
                broker.propose(change.command) { result in
                    outstanding -= 1
                    do {
                        let outcome = try result.get()
                        do {
                            try outcome.checkImported()
                        } catch let error as HTTPError {
                            let refusal = DefinitionsRefusal(change.step.item, error)
                            throw HTTPError(error.status, message: refusal.description)
                        }
                        if outstanding == 0 { done(.success(())) }
                    } catch {
                        // Only the first error reaches the caller.
                        done(.failure(error))
                    }
                }
            }
        }
    }
}

extension DefinitionStep {
    /// Returns the command to propose, or nil if there is nothing to do.
    ///
    /// - Parameters:
    ///   - number: the step's index in its batch.
    ///   - refusals: receives the parts of the item that the command omits.
    fileprivate func command(
        _ broker: NodeBroker, number: Int, _ refusals: inout [DefinitionsRefusal]
    ) throws -> TopologyCommand? {
        switch change {
        case .put(.putUser(let user)): return Users.put(user, on: broker)
        case .put(let plainCommand): return plainCommand
        case .user(var user):
            user.passwordHash = broker.topology.user(user.name)?.passwordHash
            return Users.put(user, on: broker)
        case .virtualHost(let name, let definition):
            return .putVirtualHost(
                try VirtualHostRecord(name, definition: definition, broker.topology.virtualHost(name)))
        case .queue(let queue):
            guard broker.topology.queue(queue.name, vhost: queue.vhost) == nil else { return nil }
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let (declaration, problems) = try queue.declaration(loop)
            refusals += problems.map { DefinitionsRefusal(item, $0) }
            return .declareQueue(
                queue.assigningLeader(declaration, nodes: broker.clusterMembers.count, by: { broker.isUp($0) }, number))
        }
    }
}

extension TopologyCommand {
    /// Whether nodes can decode the command, which fails if a name or value exceeds its size limit.
    var isDecodable: Bool {
        var writer = ByteWriter()
        TopologyRequest(id: .none, command: self).encode(into: &writer)
        return writer.withUnsafeBytes { (try? TopologyRequest.validate($0)) != nil }
    }
}

extension TopologyOutcome {
    /// Throws unless the cluster now has the item, even if with other properties.
    fileprivate func checkImported() throws {
        switch self {
        case .inequivalent, .locked: return
        case .notFound(let resource): throw HTTPError(.badRequest, message: "there is no \(resource)")
        default: try check()
        }
    }
}
