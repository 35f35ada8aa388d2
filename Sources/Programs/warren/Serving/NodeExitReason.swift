import CPlatform
import Glibc
import Logging
import ServiceLifecycle

/// Why a node's process ends without having been told to.
enum NodeExitReason: Sendable {
    /// It cannot go on.
    case failure(String)
    /// It goes on when it is started anew, which it does by itself.
    case restart(String)

    /// Returns only when the node was to start anew and is stopping: its next start finds on the disk what to do.
    func perform(_ logger: Logger) {
        switch self {
        case .failure(let reason): logger.critical("the node is exiting: \(reason)")
        case .restart(let reason):
            // A handler would take a stop and be gone with the program. What is ignored stays so in the next one.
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
