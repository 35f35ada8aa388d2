/// The fields of an element of `/api/queues` that the command line reads.
package struct QueueSummary: APIObject {
    package var name = ""
    package var vhost = ""
    package var type = ""
    package var auto_delete = false
    /// Set only for an auto-delete queue that is replicated.
    package var replicated: Bool?
    package var exclusive = false
    /// `running`, `minority` when too few members are up, `down` without a leader.
    package var state = ""
    package var paused = false
    package var node: String?
    package var leader: String?
    /// The fields of a ``ReplicaSet``.
    package var members, joining, leaving: [String]?
    /// The members that are up and have the data.
    package var online: [String]?
    package var messages, messages_ready, messages_unacknowledged, messages_delayed, messages_dlx: Int?
    /// Present, and true, if no leader vouches for the counts. They are then the last known ones, or omitted.
    package var counts_stale: Bool?
    package var messages_details: JSON?
    package var consumers: Int?
    /// The statistics are omitted if no node with a replica answers.
    package var message_stats: JSON?
    /// Only a stream has these fields.
    package var first_offset, first_timestamp, disk_bytes, max_offset_lag: UInt64?
    /// The number of messages that a replica lacks, by its node. Left out while all replicas are complete.
    package var missing_messages: [String: UInt64]?

    package init() {}

    package var replicas: ReplicaSet? {
        members.map { ReplicaSet(members: $0, joining: joining ?? [], leaving: leaving ?? []) }
    }
}
