import ArgumentParser
import ManagementClient
import ManagementFormat

struct BackupCommand: ReadingCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Writes the definitions and the messages of all durable queues to a file. Clients keep running.",
        discussion: """
            The file holds a point-in-time snapshot of each queue: every message that was confirmed and not yet \
            acknowledged at that time. Queues that forward to each other, such as a queue and its retry queue, stop \
            doing so for a moment. Streams and the histories of queues are saved with their offsets. \
            Persistent MQTT sessions and retained messages are saved too. Only the file's owner can read it. If a \
            stream has lost messages, the command names them, saves everything else and exits with 1.
            """)

    @Argument(help: "The file to write.")
    var file: String

    @OptionGroup var connection: NodeOptions

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        try await printingSummary {
            try await cancellingOnSignal { [file] in try await ClusterBackup(client).write(to: file) }
        }
    }
}

struct RestoreCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Restores a backup: imports its definitions, then loads its messages into empty queues.",
        discussion: """
            Delayed messages keep their due time. All others become ready in their original order, including those \
            that were unacknowledged, parked or waiting to be dead-lettered. Message TTLs start again. Shovels \
            and federation upstreams are restored paused. A drop-head queue that is over its length limit drops its \
            oldest messages.
            """)

    @Argument(help: "The file written by 'warren backup'.")
    var file: String

    @Option(
        name: .customLong("continue"),
        help: "Resume an interrupted restore. Give the number that the interrupted run printed.")
    var attempt: UInt64?

    @OptionGroup var connection: NodeOptions

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        try await printingSummary {
            try await ClusterBackup(client).restore(from: file, attempt: attempt) { attempt in
                printError(
                    "if this restore is interrupted, resume it with: warren restore \(file) --continue \(attempt)")
            }
        }
    }
}

extension NodeCommand {
    /// Runs a backup or restore, and prints its summary or its error. Returns whether it was complete.
    fileprivate func printingSummary(_ work: () async throws -> BackupSummary) async throws(ManagementFailure) -> Bool {
        do {
            let summary = try await work()
            print("\(plural(summary.queues, "queue")), \(plural(summary.messages, "message"))")
            if summary.historyMessages > 0 { print("Histories: \(plural(summary.historyMessages, "message"))") }
            for line in summary.omissions { printError(line) }
            if let mqtt = summary.mqtt {
                print("MQTT: \(mqtt.sessions) sessions, \(mqtt.queued) queued messages, \(mqtt.retained) retained")
            }
            for (queue, count) in summary.refused.sorted(by: { $0.key < $1.key }) {
                printError("\(queue) is full and refused \(count) messages")
            }
            if summary.existingSessions > 0 {
                printError("MQTT sessions that already existed, and were not restored: \(summary.existingSessions)")
            }
            if summary.pausedQueues > 0 {
                printError(
                    "queues restored as paused: \(summary.pausedQueues). Use 'warren queue resume' to start them")
            }
            if summary.pausedLinks > 0 {
                printError(
                    "shovels and federation upstreams restored as paused: \(summary.pausedLinks). When no other "
                        + "cluster runs them, use 'warren shovel resume' and 'warren federation resume'")
            }
            return summary.refused.isEmpty && !summary.lacksMessages
        } catch let failure as ManagementFailure {
            throw failure
        } catch {
            printError(error is CancellationError ? "interrupted" : "\(error)")
            return false
        }
    }
}
