import ArgumentParser
import ManagementClient
import ManagementFormat
import UnixSignals

extension QueueCommand {
    struct Replay: NodeCommand {
        static let configuration = CommandConfiguration(
            commandName: "replay",
            abstract: "Publishes a queue's acknowledged messages again, or copies a range of a stream to a queue.",
            discussion: """
                A quorum queue keeps its acknowledged messages if it has a policy with history-max-age or \
                history-max-bytes. Times are those of the acknowledgement, and look like \(LocalClock.examples). \
                The messages go to one queue only, and keep their properties, exchange and routing key. The user \
                needs the read permission for the source and the write permission for the destination. A replay that \
                is interrupted exits with 1 and prints the options that resume it without duplicates.
                """)

        @OptionGroup var queue: Name
        @OptionGroup var connection: NodeOptions

        @Option(help: ArgumentHelp("Replay the messages from this time on.", valueName: "time"))
        var since: String?

        @Option(help: ArgumentHelp("Replay the messages before this time. The default is now.", valueName: "time"))
        var until: String?

        @Option(help: ArgumentHelp("The destination. The default is the source itself.", valueName: "queue"))
        var to: String?

        @Flag(help: "Count the messages and check the permissions, but publish nothing.")
        var dryRun = false

        @Option(help: ArgumentHelp("Start at this offset instead of --since.", valueName: "offset"))
        var fromOffset: Int64?

        @Option(help: ArgumentHelp("Stop before this offset instead of --until.", valueName: "offset"))
        var endOffset: Int64?

        @Option(help: "The ID of the interrupted replay to resume.")
        var id: Int64?

        @OptionGroup var format: FormatOption

        var effect: CommandEffect { dryRun ? .reading : .change }

        func validate() throws {
            guard (since == nil) != (fromOffset == nil) else {
                throw ValidationError("Give either --since or --from-offset.")
            }
            guard until == nil || endOffset == nil else {
                throw ValidationError("Give either --until or --end-offset, but not both.")
            }
            let clock = LocalClock()
            let (start, end) = parsedTimeRange(clock)
            for (text, time) in [(since, start), (until, end)] where time == nil {
                if let text { throw ValidationError("'\(text)' is not a time. Examples: \(LocalClock.examples).") }
            }
            if let start, start > clock.now {
                throw ValidationError("--since (\(clock.text(start))) is in the future.")
            }
            if let start, let end, end <= start {
                throw ValidationError("--until (\(clock.text(end))) must be later than --since (\(clock.text(start))).")
            }
        }

        private func parsedTimeRange(_ clock: LocalClock) -> (since: Int64?, until: Int64?) {
            let start = since.flatMap { clock.time($0) }
            return (start, until.flatMap { clock.time($0, endingRangeFrom: start) })
        }

        func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
            let clock = LocalClock()
            let (start, end) = parsedTimeRange(clock)
            let fields = ["since": start, "until": end, "next_offset": fromOffset, "end_offset": endOffset, "id": id]
            var request = fields.compactMapValues { $0.map { JSON.integer($0) } }
            request["destination"] = .string(to ?? queue.name)
            let replay = try await namingNotFound(queue.description) { [request] () throws(ManagementFailure) in
                try await QueueReplay(client, queue: queue.path, request)
            }
            // Signals are trapped before the first line of output, so a user who has seen it can interrupt safely.
            let signals = await UnixSignalsSequence(trapping: [.sigint, .sigterm])
            printRange(replay, from: start, to: end, clock)
            guard !dryRun else {
                let count = plural(replay.left, "message")
                print(format.isJSON ? replay.json.description : "Would replay \(count) to '\(replay.destination)'.")
                return true
            }
            let replayTask = Task { await runToEnd(replay) }
            let signalWatcher = Task { for await _ in signals { replayTask.cancel() } }
            defer { signalWatcher.cancel() }
            let (result, failure) = await replayTask.value
            printResult(result)
            if let failure { throw failure }
            return result.left == 0
        }

        /// Prints the resolved range on standard error, so that it is also visible with JSON output.
        private func printRange(_ replay: QueueReplay, from start: Int64?, to end: Int64?, _ clock: LocalClock) {
            let from = start.map(clock.textWithZone) ?? "offset \(fromOffset ?? 0)"
            let until = endOffset.map { "offset \($0)" } ?? clock.textWithZone(min(end ?? clock.now, clock.now))
            let offsets = replay.left == 0 ? "" : ", offsets \(replay.startOffset) to \(replay.endOffset - 1)"
            StandardError.write("Range: from \(from) until \(until) (\(plural(replay.left, "message"))\(offsets)).")
            guard let first = replay.firstTime else {
                return StandardError.write("Note: the history of '\(queue.name)' is empty.")
            }
            if let start, first > start {
                StandardError.write(
                    "Note: the history of '\(queue.name)' starts at \(clock.textWithZone(first)), which is later than "
                        + "--since. Earlier messages cannot be replayed.")
            }
        }

        /// Runs the replay until its range is done, a request fails, or the task is cancelled.
        private func runToEnd(_ replay: QueueReplay) async -> (QueueReplay, ManagementFailure?) {
            var replay = replay
            var lastBlockingReason: String?
            while replay.left > 0 && !Task.isCancelled {
                do {
                    let blockingReason = try await replay.step()
                    if let blockingReason, blockingReason != lastBlockingReason {
                        StandardError.write("Waiting: \(blockingReason).")
                    }
                    lastBlockingReason = blockingReason
                } catch {
                    return (replay, Task.isCancelled ? nil : error)
                }
                if lastBlockingReason == nil && replay.left > 0 && reportsWaiting {
                    StandardError.write("\(plural(replay.published, "message")) replayed, \(replay.left) left")
                }
            }
            return (replay, nil)
        }

        private func printResult(_ replay: QueueReplay) {
            let count = plural(replay.published, "message")
            print(format.isJSON ? replay.json.description : "Replayed \(count) to '\(replay.destination)'.")
            if replay.skipped > 0 {
                printError(
                    "skipped \(plural(replay.skipped, "message")) in compressed sub-batches or in an invalid format")
            }
            if replay.removed > 0 { printError("retention had already removed \(plural(replay.removed, "message"))") }
            guard replay.left > 0 else { return }
            printError(
                "the replay stopped with up to \(plural(replay.left, "message")) left. To resume it, replace the range "
                    + "with: --from-offset \(replay.nextOffset) --end-offset \(replay.endOffset) --id \(replay.id)")
        }
    }
}
