/// The answer of `/api/warren/routes`.
package struct RoutesView: Codable, Sendable {
    package var generation, last_change: UInt64
    /// A queue that is declared later gets a higher ID.
    package var last_queue_id: UInt64

    package init(generation: UInt64, lastChange: UInt64, lastQueueID: UInt64) {
        (self.generation, last_change, last_queue_id) = (generation, lastChange, lastQueueID)
    }
}

/// The records of an MQTT store, in one page of a backup or in all.
package struct MQTTContents: Codable, Hashable, Sendable {
    package var sessions = 0
    package var queued = 0
    package var retained = 0

    package init() {}

    package func adding(_ page: MQTTContents) -> MQTTContents {
        var sum = self
        sum.sessions &+= page.sessions
        sum.queued &+= page.queued
        sum.retained &+= page.retained
        return sum
    }
}

/// The line that precedes the records in the answer of `GET /api/warren/mqtt/VHOST/backup`.
package struct MQTTPageHeader: Codable, Sendable {
    /// The cursor of the next page; null for the last page.
    package var next: JSON
    package var contents: MQTTContents

    package init(next: String?, _ contents: MQTTContents) {
        (self.next, self.contents) = (next.map(JSON.string) ?? .null, contents)
    }
}

/// The answer of `POST /api/warren/mqtt/VHOST/backup`.
package struct MQTTRestoreResult: Codable, Sendable {
    /// The records that did not fit within the store's limits.
    package var refused: Int
    /// The sessions that were not restored because the store already has them.
    package var existing_sessions: Int
    package var contents: MQTTContents

    package init(refused: Int, existingSessions: Int, _ contents: MQTTContents) {
        (self.refused, existing_sessions, self.contents) = (refused, existingSessions, contents)
    }
}
