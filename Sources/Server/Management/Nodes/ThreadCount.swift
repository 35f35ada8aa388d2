import Foundation

/// The process's thread counts; nil if unavailable. They stand in for the Erlang process counts that tools monitor.
struct ThreadCount: Sendable {
    var all: Int?
    /// The threads that are running or runnable.
    var running: Int?
    /// The system-wide thread limit.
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
