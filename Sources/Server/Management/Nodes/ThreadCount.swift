import Foundation

/// The threads of this process; nil where they cannot be seen. RabbitMQ's tools hold processes against their limit.
struct ThreadCount: Sendable {
    var all: Int?
    /// On a processor, or waiting for one.
    var running: Int?
    /// Of the whole machine.
    var limit: Int?

    init() {
        let tasks = "/proc/self/task"
        guard let threads = try? FileManager.default.contentsOfDirectory(atPath: tasks) else { return }
        all = threads.count
        running = threads.count { thread in
            // The state follows the name, which is in parentheses.
            let status = try? String(contentsOfFile: "\(tasks)/\(thread)/stat", encoding: .utf8)
            return status?.split(separator: ")").last?.hasPrefix(" R") ?? false
        }
        limit = (try? String(contentsOfFile: "/proc/sys/kernel/threads-max", encoding: .utf8))
            .flatMap { Int($0.trimmingCharacters(in: .whitespacesAndNewlines)) }
    }
}
