import Glibc

/// Reports the running seed when an assertion or a precondition traps, and flushes the output of the earlier seeds.
///
/// The simulator has one thread, and a trap is raised by Swift code and not inside the C library. The handler may
/// therefore allocate and print.
enum TrapReport {
    nonisolated(unsafe) static var action: () -> Void = {}
    nonisolated(unsafe) private static var previous: [Int32: sigaction] = [:]

    static func install() {
        var handler = sigaction()
        handler.__sigaction_handler.sa_handler = { signal in
            // The instruction traps again after the return, and Swift's own handler then prints the backtrace.
            var old = TrapReport.previous[signal] ?? sigaction()
            sigaction(signal, &old, nil)
            TrapReport.action()
            fflush(nil)
        }
        for signal in [SIGILL, SIGTRAP] { sigaction(signal, &handler, &previous[signal, default: sigaction()]) }
    }
}
