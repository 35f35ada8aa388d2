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
    /// Whether an operator has accepted an older copy of the data directory, and the metadata is not current yet.
    var isAccepted: Bool

    /// Clears the operator's acceptance of an older copy, so that the next start is checked.
    mutating func endAcceptance() {
        isAccepted = false
        thread.submit { [disk, logger] _ in
            do throws(DiskFailure) {
                var order = try NextStart(on: disk)
                order.acceptsOlderCopy = false
                try order.write(to: disk)
            } catch {
                logger.warning("cannot update the file 'next-start': \(error)")
            }
        }
    }

    /// Rewrites the stamp file that marks the data directory as not a copy. If that fails, the next start verifies it.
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
        // Renew the stamp file: a backup restored over the existing files is detected only if its stamp is outdated.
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
