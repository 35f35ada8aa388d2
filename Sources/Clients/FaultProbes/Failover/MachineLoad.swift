import Bench
import Glibc
import ManagementFormat

/// The CPU contention on this machine just before a trial.
///
/// The load average is unsuitable, because it includes the trials themselves and a build that ended a minute ago.
package struct MachineLoad: Hashable, Sendable {
    /// The median number of other threads that were running or waiting for a processor.
    package let runnable: Int
    let processors: Int

    /// - Parameter samples: readings of `/proc/loadavg`.
    package init?(samples: [String], processors: Int) {
        let counts = samples.compactMap { sample in
            sample.split(separator: " ").dropFirst(3).first.flatMap { Int($0.prefix(while: \.isNumber)) }
        }
        guard !counts.isEmpty else { return nil }
        // Subtract the thread that reads the file.
        runnable = max(0, counts.sorted()[counts.count / 2] - 1)
        self.processors = processors
    }

    package var isOverloaded: Bool { runnable >= processors }

    /// A sentence if other work kept every processor busy before any of these trials or runs.
    static func warning(_ loads: [MachineLoad?], noun: String) -> String? {
        let overloads = loads.compactMap(\.self).filter(\.isOverloaded)
        guard let worst = overloads.max(by: { $0.runnable < $1.runnable }) else { return nil }
        let which = loads.count == 1 ? "the \(noun)" : "\(overloads.count.withCommas) of \(loads.count.counted(noun))"
        return """
            Warning: the machine was overloaded before \(which), with up to \(worst.runnable.counted("busy thread")) \
            on \(worst.processors.counted("CPU")). The times may be much longer than on an idle machine.
            """
    }

    /// Waits until no other work keeps a processor busy, but not longer than `seconds`.
    package static func awaitQuiet(seconds: Int) async throws {
        for _ in 0..<2 * seconds where try await measure(seconds: 0.5)?.runnable ?? 0 == 0 { return }
    }

    static func measure(seconds: Double) async throws -> MachineLoad? {
        let count = 15
        var samples: [String] = []
        for _ in 0..<count {
            try await pause(seconds: seconds / Double(count))
            samples.append(ReportFile.read("/proc/loadavg") ?? "")
        }
        return MachineLoad(samples: samples, processors: sysconf(Int32(_SC_NPROCESSORS_ONLN)))
    }
}
