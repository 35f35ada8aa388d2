import LogStore
import Logging
import NIOCore
import NIOPosix
import Primitives

/// Tells the operator which nodes a restarted node waits for, and answers a ``VouchRequest``.
struct DirectoryWaitMonitor {
    private static let interval = Interval.seconds(1)

    private var loggedWait: DirectoryWait?
    /// An ordinary start ends its wait before the first check.
    private var nextCheck = Instant.now + interval

    mutating func check(_ node: ReplicationNode) {
        guard nextCheck <= .now else { return }
        nextCheck = .now + Self.interval
        let wait = node.shard.verifier.wait
        if let wait, wait != loggedWait, !wait.nodes.isEmpty {
            node.logger.warning("this node does not vote yet: \(wait)")
        }
        loggedWait = wait
        guard wait != nil || !node.shard.trust.mayReplicate || !node.shard.trust.mayVote else { return }
        let (disk, thread) = (node.disk, node.io.fileThread)
        thread.runIfActive(eventLoop: node.eventLoop) { try disk.linkCount(of: VouchRequest.fileName) }
            .assumeIsolatedUnsafeUnchecked().whenSuccess { _ in
                let answer = node.shard.at(.now).verifier.vouch()
                node.setNeedsFlush()
                thread.submit { _ in try? disk.rename(VouchRequest.fileName, to: answer.rawValue) }
            }
    }
}
