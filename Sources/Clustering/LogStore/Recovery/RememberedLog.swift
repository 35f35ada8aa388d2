package import Primitives

/// What a machine remembers of a data directory's log until it reboots. Restoring a disk does not roll it back.
package struct RememberedLog: Hashable, Sendable {
    package enum Standing: UInt64, Sendable {
        /// Nothing shows that the log is the latest, as after a reboot.
        case unknown
        /// The log has everything that the node has ever acknowledged.
        case current
        /// The log lacks writes that were synced.
        case rolledBack
    }

    package let directoryID: DirectoryID
    /// The last synced frame. It is updated before any answer that depends on the frame.
    package var frame: UInt64
    package var standing: Standing

    init(directoryID: DirectoryID, frame: UInt64, standing: Standing) {
        (self.directoryID, self.frame, self.standing) = (directoryID, frame, standing)
    }

    /// Compares the log that a process has found with what the previous process left in memory.
    ///
    /// - Parameter isRecovered: whether an operator has just accepted the directory with `warren recover`.
    package init(_ found: RecoveredDirectory, after earlier: RememberedLog?, isRecovered: Bool) {
        self.init(directoryID: found.directoryID, frame: found.lastFrame, standing: .unknown)
        if isRecovered || found.isFresh {
            standing = .current
        } else if let earlier, earlier.directoryID == directoryID {
            // One write may have been under way. A longer log was written without this memory, or is another copy.
            if frame < earlier.frame {
                standing = .rolledBack
            } else if frame - earlier.frame <= 1 {
                standing = earlier.standing
            }
        }
    }
}
