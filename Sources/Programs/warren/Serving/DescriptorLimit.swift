import Foundation
import Gateway
import Glibc
import Logging
import Replication
import Settings

extension ServerConfiguration {
    /// Raises the soft limit of open files to the hard limit. Lowers the connection limit if clients could otherwise
    /// use up the descriptors that the node needs.
    ///
    /// - Returns: the maximum number of management API connections.
    mutating func fitToOpenFileLimit(logger: Logger) -> Int {
        let kind = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limits = rlimit()
        guard getrlimit(kind, &limits) == 0 else { return .max }
        if limits.rlim_cur < limits.rlim_max {
            let softLimit = limits.rlim_cur
            limits.rlim_cur = limits.rlim_max
            if setrlimit(kind, &limits) != 0 { limits.rlim_cur = softLimit }
        }
        // The HTTP server has one event loop per processor. A shard's peer links count as two further loops.
        let workers = ShardLayout(shards: shard.shards).workers
        let loops = broker.eventLoops + 3 * workers + ProcessInfo.processInfo.activeProcessorCount
        let files = Int(clamping: limits.rlim_cur)
        let usableFiles = files - DescriptorBudget.reserveForGrowth(limit: files, workers: workers)
        let clientCapacity = DescriptorBudget.clients(limit: usableFiles, loops: loops)
        if clientCapacity < broker.connectionLimit {
            logger.warning(
                "the open file limit (ulimit -n) allows fewer clients than max_connections",
                metadata: [
                    "max_connections": "\(broker.connectionLimit)", "admitted": "\(clientCapacity)",
                    "files": "\(files)",
                ])
            broker.connectionLimit = clientCapacity
        }
        return DescriptorBudget.management(limit: usableFiles, clients: broker.connectionLimit)
    }
}
