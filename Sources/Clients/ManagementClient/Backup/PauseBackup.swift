import ManagementFormat

/// The paused queues of a backup. They are stored in its notes, which earlier releases ignore.
struct PauseBackup {
    /// One object for each queue, with its `vhost`, its `name` and the `pause` from its backup snapshot.
    var entries: [JSON] = []

    mutating func recordPause(of image: RemoteImage) {
        guard let pause = image.pause else { return }
        entries.append(["vhost": .string(image.queue.vhost), "name": .string(image.queue.name), "pause": pause])
    }

    /// Pauses the queues again, unless their pauses have ended in the meantime.
    func restore(through client: ManagementClient, _ summary: inout BackupSummary) async throws {
        for entry in entries {
            guard let queue = QualifiedQueue(entry), let pause = entry["pause"] else { continue }
            do {
                let answer = try await client.retrying {
                    try await client.post(queue.path + ["restore", "pause"], pause, query: Queries.current)
                }
                if answer["paused"]?.bool == true { summary.pausedQueues += 1 }
            } catch ManagementFailure.refused(let status, let reason) where [400, 404, 405].contains(status) {
                // The messages are restored all the same.
                summary.omissions.append("\(queue) was paused, but this cluster cannot pause it: \(reason)")
            }
        }
    }
}
