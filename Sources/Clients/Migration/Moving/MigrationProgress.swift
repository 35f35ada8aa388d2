import ManagementClient
package import ManagementFormat

/// The report on one observation of a running migration.
package struct MigrationProgress: Sendable {
    private static let listLimit = 10

    let phase: DrainWatch.Phase
    private let remaining: MessageTotal
    private let moved: Int64
    private let queues: Int
    private let emptyQueues: Int
    private let shovels: Int
    /// One line for each queue that is not being moved, with the reason.
    let problems: [String]
    private let streamCount: Int
    private let completeStreams: Int
    private let remainingOffsets: Int64
    /// The streams whose consumers may find no stored offset on Warren.
    private let streamsWithUnlistedOffsets: [String]
    /// The queues that are not moved and hold messages.
    private let unmovedQueues: [String]
    /// The clients that are connected to RabbitMQ. They are read only when the queues are empty.
    var clients: [String] = []

    /// - Parameter needsShovels: whether RabbitMQ counts as drained only if all shovels work. A broken shovel would not
    ///   move a message that is published later.
    package init(
        _ state: MigrationState, streams: [QueueName: StreamProgress] = [:], phase: DrainWatch.Phase, moved: Int64,
        needsShovels: Bool
    ) {
        let hasBrokenShovel = state.rows.contains { ["starting", "failed"].contains($0.shovel?.state ?? "") }
        self.phase = phase == .drained && needsShovels && (hasBrokenShovel || !state.starts.isEmpty) ? .settling : phase
        self.moved = moved
        remaining = MessageTotal(state.rows.map(\.source))
        queues = state.rows.count
        emptyQueues = state.rows.count { $0.isEmpty }
        shovels = state.rows.count { $0.shovel?.state == "running" }
        let sorted = streams.sorted { $0.key < $1.key }
        let copiedStreams = streams.values.filter { $0.exclusion == nil }
        streamCount = copiedStreams.count
        completeStreams = copiedStreams.count { !$0.isPending }
        remainingOffsets = copiedStreams.reduce(0) { $0 &+ Int64(clamping: $1.remaining ?? 0) }
        streamsWithUnlistedOffsets = sorted.filter(\.value.mayHaveUnlistedOffsets).map(\.key.description)
        problems =
            state.rows.compactMap { row in MigrationProgress.problem(row).map { "\(row.id): \($0)" } }
            + sorted.compactMap { name, stream in
                stream.failure.map { "\(name): its copy is interrupted: \($0.withoutCredentials)" }
            }
        unmovedQueues = state.excluded.compactMap { queue in
            if let stream = streams[queue.id] {
                // RabbitMQ's count of a stream's messages lags, so list the stream even if that count is 0.
                return stream.exclusion.map { "\(queue.id) (stream, not copied: \($0.withoutCredentials))" }
            }
            guard let exclusion = queue.exclusion, queue.messages != 0 else { return nil }
            return "\(queue.id) (\(exclusion.rawValue), messages: \(queue.messages.inline))"
        }
    }

    private static func problem(_ row: MigrationState.Row) -> String? {
        if let shovel = row.shovel, !["running", "starting"].contains(shovel.state) {
            let state = shovel.state == "failed" ? "has failed" : "is \(shovel.state)"
            return "its shovel \(state)" + (shovel.reason.isEmpty ? "" : ": \(shovel.reason.withoutCredentials)")
        }
        if let hold = row.hold, !(hold == .slot && row.isEmpty) { return hold.rawValue }
        return row.source.messages == nil ? "RabbitMQ does not report its length; it may be down" : nil
    }

    package var isDrained: Bool { phase == .drained }
    var hasQueues: Bool { queues > 0 }
    package var phaseName: String { phase.rawValue }

    package var json: JSON {
        func list(_ lines: [String]) -> JSON { .array(lines.map { .string($0) }) }
        return [
            "phase": .string(phase.rawValue), "remaining": remaining.json, "moved": .integer(moved),
            "queues": .integer(Int64(queues)), "empty_queues": .integer(Int64(emptyQueues)),
            "running_shovels": .integer(Int64(shovels)), "problems": list(problems), "not_moved": list(unmovedQueues),
            "clients": list(clients), "streams": .integer(Int64(streamCount)),
            "copied_streams": .integer(Int64(completeStreams)), "remaining_in_streams": .integer(remainingOffsets),
            "unlisted_offsets": list(streamsWithUnlistedOffsets),
        ]
    }

    package var headline: String {
        var parts: [String] = []
        if hasQueues || moved > 0 || streamCount == 0 {
            let location = streamCount == 0 ? "on RabbitMQ" : "in RabbitMQ's queues"
            parts += ["\(remaining.text) \(location)", "\(moved) moved by this run"]
            parts += ["\(emptyQueues) of \(queues.counting("queue")) empty", "\(shovels.counting("shovel")) running"]
        }
        if streamCount > 0 { parts.append("\(completeStreams) of \(streamCount.counting("stream")) copied") }
        var counts = parts.joined(separator: ", ")
        if remainingOffsets > 0 { counts += " with \(remainingOffsets.counting("offset")) to go" }
        return switch phase {
        case .moving: "Moving: \(counts)."
        case .publishing: "Waiting for RabbitMQ's publishers to stop: \(counts)."
        case .settling: "Confirming that RabbitMQ stays empty: \(counts)."
        case .drained: "RabbitMQ is drained: \(counts)."
        }
    }

    package var details: [String] {
        var lines = problems.indented(limit: MigrationProgress.listLimit)
        if !clients.isEmpty {
            lines += ["Clients that are still connected to RabbitMQ:"]
            lines += clients.indented(limit: isDrained ? .max : MigrationProgress.listLimit)
        }
        if isDrained && !unmovedQueues.isEmpty {
            lines += ["Queues that are not moved and still hold messages:"] + unmovedQueues.indented(limit: .max)
        }
        if isDrained && !streamsWithUnlistedOffsets.isEmpty {
            lines += ["Streams whose stored offsets were copied only for the names in --stream-client:"]
            lines += streamsWithUnlistedOffsets.indented(limit: .max)
        }
        return lines
    }
}

extension [String] {
    /// The first lines, indented and safe to print, and the number of the remaining ones.
    func indented(limit: Int) -> [String] {
        let more = count > limit ? ["  and \(count - limit) more (see --format json)"] : []
        return prefix(limit).map { "  \($0.printable)" } + more
    }
}

extension BinaryInteger {
    func counting(_ noun: String) -> String { "\(self) \(noun)\(self == 1 ? "" : "s")" }
}
