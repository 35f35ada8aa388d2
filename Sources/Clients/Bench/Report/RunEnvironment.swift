import Glibc
import ManagementFormat
import Primitives

/// When, where and how a measurement was started.
package struct RunEnvironment: Sendable {
    let date: String
    let hardware: String
    /// The command line, without passwords.
    package var command: String
    private let tool: String
    private let system: String

    /// Describes this machine as it is now.
    ///
    /// - Parameter version: the version of the measuring program.
    package init(date: String, version: String, arguments: [String]) {
        self.date = date
        tool = "warren \(version) (\(BuildKind.current) build)"
        command = Self.commandLine(arguments)
        let model = ReportFile.read("/proc/cpuinfo")?.split(separator: "\n").first { $0.hasPrefix("model name") }
        let name = model.map { " (" + $0.drop { $0 != ":" }.dropFirst(2) + ")" } ?? ""
        let memory = Double(sysconf(Int32(_SC_PHYS_PAGES))) * Double(sysconf(Int32(_SC_PAGESIZE))) / Double(1 << 30)
        hardware = sysconf(Int32(_SC_NPROCESSORS_ONLN)).counted("CPU") + name + ", \(memory.fixed(1)) GiB of memory"
        func firstWord(_ path: String) -> String {
            ReportFile.read(path)?.split(whereSeparator: \.isWhitespace).first.map(String.init) ?? "unknown"
        }
        system =
            "Linux \(firstWord("/proc/sys/kernel/osrelease")), load average \(firstWord("/proc/loadavg")) at the start"
    }

    var runInfo: [(name: String, value: String)] {
        [("Measured by", tool), ("Date", date), ("Client machine", hardware), ("System", system)]
    }

    /// Joins the arguments as a shell would need them, with every password replaced by `***`.
    package static func commandLine(_ arguments: [String]) -> String {
        var words: [String] = []
        for (previous, argument) in zip([""] + arguments, arguments) {
            var word = previous == "--password" ? "***" : URI.hidingPasswords(in: argument)
            if let name = word.firstRange(of: "password=") { word = word[..<name.upperBound] + "***" }
            let isPlain = !word.isEmpty && word.allSatisfy { $0.isLetter || $0.isNumber || "-_./:,=@%+".contains($0) }
            words.append(isPlain ? word : "'" + word.replacing("'", with: "'\\''") + "'")
        }
        return words.joined(separator: " ")
    }
}
