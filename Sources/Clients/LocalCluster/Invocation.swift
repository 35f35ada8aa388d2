import Foundation

/// How this program was called, so that its hints name commands of the kind that the user types.
package enum Invocation {
    /// A script of `Cluster/` or `Chaos/` passes its own name as the name of the program.
    package static let script = CommandLine.arguments.first.flatMap {
        $0.hasPrefix("Cluster/") || $0.hasPrefix("Chaos/") ? $0 : nil
    }

    package static let executable = Files.resolved("/proc/self/exe") ?? "warren"

    package static func local(_ words: String) -> String { (script == nil ? "warren local " : "Cluster/") + words }
    package static func chaos(_ words: String) -> String { (script == nil ? "warren chaos " : "Chaos/") + words }

    package static func variable(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 }
    }
}

/// Writes lines without buffering, because a caller may wait for a line while a fault is in effect.
package enum Output {
    /// Set before a command runs if a measurement prints its faults instead.
    package nonisolated(unsafe) static var isQuiet = false

    package static func say(_ line: String) { if !isQuiet { Files.write(Array("\(line)\n".utf8), to: STDOUT_FILENO) } }

    package static func warn(_ line: String) {
        let program = Invocation.script?.split(separator: "/").last ?? "warren"
        Files.write(Array("\(program): \(line)\n".utf8), to: STDERR_FILENO)
    }

    package static func report(_ error: any Error) {
        if case LocalFailure.notReady(_, let log) = error {
            Files.write(Array(log.map { $0 + "\n" }.joined().utf8), to: STDERR_FILENO)
        }
        warn("\(error)")
    }

    package static func copy(_ path: String) throws(LocalFailure) {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw .system("read \(path)") }
        defer { close(file) }
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while case let count = read(file, &chunk, chunk.count), count > 0 {
            guard Files.write(Array(chunk[..<count]), to: STDOUT_FILENO) else { return }
        }
    }

    /// A path relative to the working directory, if it lies within that.
    package static func short(_ path: String) -> String {
        let roots = [Invocation.variable("PWD"), FileManager.default.currentDirectoryPath].compactMap(\.self)
        return roots.first { path.hasPrefix($0 + "/") }.map { String(path.dropFirst($0.count + 1)) } ?? path
    }
}
