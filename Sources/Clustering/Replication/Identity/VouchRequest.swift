/// How `warren vouch` reaches a waiting node: it creates an empty file in the data directory, which the node renames to
/// give its answer. The HTTP API would not do, because a node knows its users only once it has caught up.
package enum VouchRequest {
    package static let fileName = "vouch"

    /// The raw value is the file's new name.
    package enum Answer: String, CaseIterable, Sendable {
        case accepted = "vouch-accepted"
        case notWaiting = "vouch-not-waiting"
        /// The directory is known to be an older copy.
        case rollbackProved = "vouch-rollback-proved"
        /// The node waits for the other nodes of a forced recovery.
        case recovering = "vouch-recovering"
    }
}
