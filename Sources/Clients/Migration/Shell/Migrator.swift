package import ManagementClient
import ManagementFormat

/// Performs the steps of `warren migrate`. It stores no state, so a later run can continue at any point.
package struct Migrator: Sendable {
    package enum Event: Sendable {
        case notice(String)
        case progress(MigrationProgress)
    }

    private let source: SourceBroker
    private let target: TargetBroker
    private let options: MigrationOptions
    private let report: @Sendable (Event) -> Void
    private let start = ContinuousClock.now
    private let copier: StreamCopier
    private var drainWatch: DrainWatch
    private var streamWatch: StreamWatch
    /// When the import of each queue that Warren lacks was last attempted.
    private var importAttempts: [QueueName: Duration] = [:]
    private var hasUpdatedShovels = false

    private static let importRetryDelay = Duration.seconds(30)

    package init(
        from login: SourceLogin, to client: ManagementClient, options: MigrationOptions,
        report: @escaping @Sendable (Event) -> Void
    ) async throws(ManagementFailure) {
        let target = try await TargetBroker(client)
        let source = try await SourceBroker(login)
        var options = options
        if options.sources.isEmpty { options.sources = source.derivedAddresses }
        if options.streamSources.isEmpty { options.streamSources = source.derivedStreamAddresses }
        self.source = source
        self.target = target
        self.options = options
        self.report = report
        drainWatch = DrainWatch(quietPeriod: options.quietPeriod)
        streamWatch = StreamWatch(quietPeriod: options.quietPeriod)
        copier = StreamCopier(from: source, login, to: target, options: options)
    }

    private var now: Duration { ContinuousClock.now - start }

    /// Lists what blocks the migration or would differ after it. Nothing is changed on either broker.
    package func check() async throws(ManagementFailure) -> CheckReport {
        let sourceSnapshot = try await source.snapshot()
        let targetSnapshot = try await target.snapshot()
        let transfer = DefinitionsTransfer(
            from: sourceSnapshot, to: targetSnapshot, selection: options.selection, user: target.client.user)
        let dryRun = try await target.dryRunImport(transfer.document)
        let hosts = await target.client.addresses.map(\.host)
        let cluster = ClusterChecks(
            source: sourceSnapshot, target: targetSnapshot, options: options, transfer: transfer, dryRun: dryRun,
            targetHosts: hosts)
        let queues = QueueChecks(source: sourceSnapshot, target: targetSnapshot, options: options)
        let streams = StreamChecks(
            try await copier.visit(sourceSnapshot.queues, existing: targetSnapshot.queues, .check), options: options)
        return CheckReport(
            cluster.findings + queues.findings + streams.findings, source: sourceSnapshot, options: options)
    }

    /// Imports the definitions that Warren lacks, and prepares its streams for RabbitMQ's consumers.
    package func importDefinitions() async throws(ManagementFailure) {
        if try await importDefinitions(skipsUnsupported: options.skipsUnsupported) { return }
        report(.notice("Warren already has all definitions."))
    }

    /// - Returns: whether Warren lacked any definitions.
    @discardableResult
    private func importDefinitions(skipsUnsupported: Bool) async throws(ManagementFailure) -> Bool {
        let sourceSnapshot = try await source.snapshot()
        let targetSnapshot = try await target.snapshot()
        let transfer = DefinitionsTransfer(
            from: sourceSnapshot, to: targetSnapshot, selection: options.selection, user: target.client.user)
        if !transfer.isEmpty {
            let result = try await target.client.importDefinitions(
                Array(transfer.document.description.utf8), into: nil, skipsUnsupported: skipsUnsupported)
            report(.notice("Imported definitions (\(transfer.summary))."))
            for line in result.skipped { report(.notice("Skipped \(line.withoutCredentials.printable)")) }
            await copier.recordImport(of: sourceSnapshot.queues, beside: targetSnapshot.queues)
        }
        try await prepareStreams(sourceSnapshot.queues)
        return !transfer.isEmpty
    }

    /// Call before clients publish: earlier messages would get offsets that RabbitMQ gave to other messages.
    private func prepareStreams(_ queues: [QueueSnapshot]) async throws(ManagementFailure) {
        var pending = queues.filter { $0.exclusion == .stream }
        let deadline = now + Migrator.importRetryDelay
        while !pending.isEmpty {
            let streams = try await copier.visit(pending, existing: try await target.queues(), .prepare)
            pending = pending.filter { streams[$0.id]?.failure != nil }
            guard now < deadline else {
                for stream in pending {
                    let reason = (streams[stream.id]?.failure ?? "").withoutCredentials
                    let text = "\(stream.id) is not ready for clients until a later run has reached it: \(reason)"
                    report(.notice(text.printable))
                }
                return
            }
            if !pending.isEmpty { await pause(after: .zero) }
        }
    }

    /// Creates the shovels, copies the streams and reports the progress until RabbitMQ is drained, or forever if
    /// `follows` is set.
    /// Failures of either broker are reported and retried, unless it refuses the login or a shovel.
    package mutating func move(follows: Bool) async throws(ManagementFailure) {
        var lastFailure: String?
        while !Task.isCancelled {
            let began = now
            var isCopying = false
            do throws(ManagementFailure) {
                let (state, streams) = try await observe(.copy)
                let progress = try await progress(of: state, streams, needsShovels: true)
                isCopying = streams.values.contains { $0.remaining != nil }
                try await reconcileShovels(to: state)
                lastFailure = nil
                if progress.isDrained && !follows {
                    // Applications may have declared bindings or exchanges since the last import.
                    try await importDefinitions(skipsUnsupported: true)
                    report(.progress(progress))
                    let step = progress.hasQueues ? "The shovels keep running. Remove them" : "Run the command again"
                    return report(.notice("\(step) with --finish when all clients have moved."))
                }
                report(.progress(progress))
            } catch {
                guard error.isTemporary else { throw error }
                drainWatch.interrupt()
                let text = error.description.withoutCredentials.printable
                if text != lastFailure { report(.notice("Retrying, while the shovels keep running: \(text)")) }
                lastFailure = text
                _ = await target.client.preferMajority()
            }
            if !isCopying { await pause(after: now - began) }
        }
    }

    /// Watches RabbitMQ for the quiet period. If it is drained, closes the stream copies and removes the shovels.
    ///
    /// - Returns: false, without a change, as soon as a message or a publisher is seen.
    package mutating func finish() async throws(ManagementFailure) -> Bool {
        while !Task.isCancelled {
            let began = now
            let moved = drainWatch.moved
            let (state, streams) = try await observe(.finish)
            let progress = try await progress(of: state, streams, needsShovels: false)
            report(.progress(progress))
            if progress.isDrained {
                try await copier.close(streams)
                try await Migrator.removeShovels(of: options.selection, at: target.client, report: report)
                return true
            }
            guard progress.phase == .settling, drainWatch.moved == moved else { break }
            await pause(after: now - began)
        }
        return false
    }

    /// Removes the migration's shovels from Warren, without asking RabbitMQ.
    package static func removeShovels(
        of selection: Selection, at client: ManagementClient, report: @Sendable (Event) -> Void
    ) async throws(ManagementFailure) {
        let target = try await TargetBroker(client)
        let shovels = try await target.shovels().filter { selection.contains($0.queue) }
        for shovel in shovels { try await target.deleteShovel(for: shovel.queue) }
        let names = shovels.map { "\($0.queue)" }.indented(limit: .max)
        let heading = "Removed \(shovels.count.counting("shovel")) from Warren" + (names.isEmpty ? "." : ":")
        report(.notice(([heading] + names).joined(separator: "\n")))
    }

    /// Listing thousands of queues is expensive for RabbitMQ, so slow rounds are repeated less often.
    private func pause(after work: Duration) async {
        try? await Task.sleep(for: min(max(work * 2, .milliseconds(500)), .seconds(5)))
    }

    private func observe(
        _ step: StreamCopier.Step
    ) async throws(ManagementFailure) -> (MigrationState, [QueueName: StreamProgress]) {
        let queues = try await source.queues()
        let vhosts = try await source.vhosts()
        let existing = try await target.queues()
        let shovels = try await target.shovels()
        let state = MigrationState(
            source: queues, vhosts: vhosts, target: existing, shovels: shovels, idle: drainWatch.idleQueues(at: now),
            options: options)
        return (state, try await copier.visit(queues, existing: existing, step))
    }

    private mutating func progress(
        of state: MigrationState, _ streams: [QueueName: StreamProgress], needsShovels: Bool
    ) async throws(ManagementFailure) -> MigrationProgress {
        let time = now
        let phase = streamWatch.observe(streams, queues: drainWatch.observe(state, at: time), at: time)
        var progress = MigrationProgress(
            state, streams: streams, phase: phase, moved: drainWatch.moved, needsShovels: needsShovels)
        guard phase != .moving else { return progress }
        let selection = options.selection
        let clients = try await source.connections().filter { selection.contains(vhost: $0.vhost) && !$0.isFromWarren }
        progress.clients = ClientConnection.summary(of: clients)
        return progress
    }

    private mutating func reconcileShovels(to state: MigrationState) async throws(ManagementFailure) {
        for queue in state.stops { try await target.deleteShovel(for: queue) }
        let options = options
        func value(_ queue: QueueName) -> JSON {
            MigrationShovel.value(for: queue, sources: options.sources, prefetch: options.prefetch)
        }
        if !hasUpdatedShovels {
            for shovel in state.rows.compactMap(\.shovel)
            where !shovel.isPaused && !state.stops.contains(shovel.queue) && shovel.isOutdated(by: value(shovel.queue))
            {
                try await target.putShovel(for: shovel.queue, value(shovel.queue))
            }
            hasUpdatedShovels = true
        }
        for queue in state.starts { try await target.putShovel(for: queue, value(queue)) }

        // Retry the import of a queue that is still missing only if it has messages to move.
        let time = now
        let isDue = state.missing.contains { queue in
            importAttempts[queue.id].map { queue.messages ?? 0 > 0 && time - $0 >= Migrator.importRetryDelay } ?? true
        }
        guard isDue else { return }
        // An unsupported object that has appeared since the check must not keep the new queues from being moved.
        try await importDefinitions(skipsUnsupported: true)
        importAttempts = Dictionary(state.missing.map { ($0.id, time) }) { first, _ in first }
    }
}

extension ManagementFailure {
    /// Whether the request may succeed later, because a node is down or starting, or an object has just been deleted.
    fileprivate var isTemporary: Bool {
        switch self {
        case .unreachable, .malformed: true
        case .unauthorized: false
        case .refused(let status, _): status >= 500 || status == 404 || status == 409
        }
    }
}
