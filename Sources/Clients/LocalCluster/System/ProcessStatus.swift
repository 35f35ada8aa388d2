import Glibc

/// What proc(5) says about a process that has not exited.
struct ProcessStatus {
    let id: pid_t
    let isPaused: Bool
    private let parent: pid_t?
    /// Distinguishes the process from later ones with the same ID.
    private let startTime: Substring

    init?(_ id: pid_t) {
        guard id > 1, let line = Files.text("/proc/\(id)/stat"), let name = line.lastIndex(of: ")") else { return nil }
        let fields = line[name...].split(separator: " ")
        guard fields.count > 20, fields[1] != "Z", fields[1] != "X" else { return nil }
        self.id = id
        isPaused = fields[1] == "T"
        parent = pid_t(fields[2])
        startTime = fields[20]
    }

    /// Finds a process from a text that starts with its `identity`.
    init?(identity: String?) {
        let words = identity?.split(whereSeparator: \.isWhitespace) ?? []
        guard words.count >= 2, let found = pid_t(words[0]).flatMap({ ProcessStatus($0) }), found.startTime == words[1]
        else { return nil }
        self = found
    }

    /// Whether any thread is left. The main thread exits first, and the others keep the sockets open.
    var hasThreads: Bool { ProcessStatus(identity: identity) != nil || Files.names(in: "/proc/\(id)/task").count > 1 }

    /// Returns a process, all processes with `variable` in their environment, and the descendants of both.
    static func family(of id: pid_t, orWith variable: String?) -> [ProcessStatus] {
        let all = Files.names(in: "/proc").compactMap { pid_t($0).flatMap { ProcessStatus($0) } }
        var children = Dictionary(grouping: all, by: \.parent)
        var pending = all.filter { process in
            guard process.id != id, let variable else { return process.id == id }
            return Files.text("/proc/\(process.id)/environ")?.split(separator: "\0").contains(variable[...]) == true
        }
        var found: [pid_t: ProcessStatus] = [:]
        while let process = pending.popLast() {
            found[process.id] = process
            pending += children.removeValue(forKey: process.id) ?? []
        }
        return found.values.sorted { $0.id < $1.id }
    }

    var identity: String { "\(id) \(startTime)" }

    var arguments: [String] {
        (Files.bytes("/proc/\(id)/cmdline") ?? []).split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Sends a signal. It is not an error if the process has exited.
    func send(_ signal: Int32, as name: String) throws(LocalFailure) {
        guard kill(id, signal) != 0, errno != ESRCH else { return }
        guard errno == EPERM else { throw .system("signal \(name)") }
        throw .failed("\(name) (pid \(id)) belongs to another user; run this command as that user or with sudo")
    }
}
