import CPlatform
import Glibc
import Logging
import ServiceLifecycle

enum NodeExitReason: Sendable {
    /// The node cannot continue, and exits with status 1.
    case failure(String)
    /// The node needs a restart, and executes its own program again.
    case restart(String)

    /// Exits or restarts the process. Returns only if a restart is requested during a shutdown; the next start then
    /// finds the pending action in the data directory.
    func perform(_ logger: Logger) {
        switch self {
        case .failure(let reason): logger.critical("the node is exiting: \(reason)")
        case .restart(let reason):
            // A stop signal that a handler caught now would be lost in `exec`. An ignored one stays ignored after it.
            for stop in [SIGTERM, SIGINT] { signal(stop, SIG_DFL) }
            signal(SIGHUP, SIG_IGN)
            guard !Task.isShuttingDownGracefully else {
                return logger.warning("the node is shutting down, so its next start will handle this: \(reason)")
            }
            logger.warning("the node is restarting: \(reason)")
            var arguments: [UnsafeMutablePointer<CChar>?] = CommandLine.arguments.map { strdup($0) }
            arguments.append(nil)
            LogThread.finishAll()
            let error = warren_execute("/proc/self/exe", &arguments)
            logger.critical("cannot restart the node: \(String(cString: warren_error_text(error)))")
        }
        endProcess(status: 1)
    }
}
