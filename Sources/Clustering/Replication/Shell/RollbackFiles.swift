import LogStore
import Logging
import NIOCore
import NIOPosix
import PeerLink
import Primitives

/// Updates the files with which the next start detects a rolled-back or copied data directory, off the event loop.
struct RollbackFiles {
    let disk: FileDisk
    let thread: NIOThreadPool
    let logger: Logger
    /// The peers' log positions as last read from or submitted to the file `known-stores`.
    var knownStores: [StoreID: ProcessFrame]

    /// Rewrites the file `stamp`, which records its own inode so that a copied data directory can be recognized. If the
    /// write fails on a copied directory, the peers have to check it again at the next start.
    func renewStamp() {
        thread.submit { [disk, logger] _ in
            do throws(DiskFailure) {
                try DirectoryStamp.renew(on: disk)
            } catch {
                logger.warning("cannot write the file 'stamp': \(error)")
            }
        }
    }

    mutating func save(_ known: [StoreID: ProcessFrame], isUnverifiedCopy: Bool, on eventLoop: any EventLoop)
        -> EventLoopFuture<Void>
    {
        guard known != knownStores else { return eventLoop.makeSucceededVoidFuture() }
        knownStores = known
        // Recreate the file `stamp`, which records its own inode and birth time. An older backup restored over the
        // existing files then holds outdated values, and is detected.
        if !isUnverifiedCopy { renewStamp() }
        return thread.runIfActive(eventLoop: eventLoop) { [disk, logger] in
            do throws(DiskFailure) {
                try KnownStores.write(known, to: disk)
            } catch {
                logger.warning("cannot save the peers' log positions: \(error)")
            }
        }
    }
}
