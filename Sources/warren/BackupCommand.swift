import ArgumentParser
import ManagementClient

struct BackupCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup",
        abstract: "Writes the definitions and the messages of all durable queues into a file, while clients go on.",
        discussion: """
            Of each queue the file has what it held at one moment: everything that was confirmed before and not yet \
            acknowledged. The file is its owner's alone.
            """)

    @Argument(help: "The file to write.")
    var file: String

    @OptionGroup var connection: NodeOptions

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        try await summing { try await ClusterBackup(client).write(to: file) }
    }
}

struct RestoreCommand: NodeCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore",
        abstract: "Takes a backup in: its definitions, then the messages, into queues that are empty.",
        discussion: """
            What consumers held, what was rejected for good and what waited for a time is in its queue again, in the \
            order in which it was published; lives begin anew. Exit 1 when a queue is full and refuses messages.
            """)

    @Argument(help: "The file that 'warren backup' wrote.")
    var file: String

    @Option(name: .customLong("continue"), help: "Goes on with an attempt that failed, which names it.")
    var attempt: UInt64?

    @OptionGroup var connection: NodeOptions

    func run(_ client: ManagementClient) async throws(ManagementFailure) -> Bool {
        try await summing {
            try await ClusterBackup(client).restore(from: file, attempt: attempt) { attempt in
                complain("should this be interrupted, it goes on with: warren restore \(file) --continue \(attempt)")
            }
        }
    }
}

extension NodeCommand {
    /// Prints what was done, or why it was not.
    fileprivate func summing(_ work: () async throws -> BackupSummary) async throws(ManagementFailure) -> Bool {
        do {
            let summary = try await work()
            print("\(summary.queues) queues, \(summary.messages) messages")
            for (queue, count) in summary.refused.sorted(by: { $0.key < $1.key }) {
                complain("\(queue) is full and refused \(count) messages")
            }
            return summary.refused.isEmpty
        } catch let failure as ManagementFailure {
            throw failure
        } catch {
            complain("\(error)")
            return false
        }
    }
}
