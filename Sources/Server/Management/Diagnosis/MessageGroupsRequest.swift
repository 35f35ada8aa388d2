import Gateway
import GatewayHost
import Messages
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication

/// One of a queue's longest or blocked message groups. Other releases depend on the field names.
package struct MessageGroupInfo: Codable, Sendable {
    private static let maxKeyDisplayLength = 60

    /// The key as `text(ofKey:)` shows it; nil if it is unknown or the user may not read it.
    package var key: String?
    /// Whether this is the group of the messages that lack a key.
    package var isKeyless = false
    package var waiting: Int
    package var unacknowledged: Int
    package var retrying: Int
    package var parked: Int
    package var isRateLimited = false

    package init(key: String?, waiting: Int, unacknowledged: Int = 0, retrying: Int = 0, parked: Int = 0) {
        self.key = key
        self.waiting = waiting
        self.unacknowledged = unacknowledged
        self.retrying = retrying
        self.parked = parked
    }

    /// Shortens a key, and replaces the characters that could control a terminal or reorder a sentence.
    package static func text(ofKey key: [UInt8]) -> String {
        let scalars = String(decoding: key, as: UTF8.self).unicodeScalars
        let sanitized = scalars.prefix(maxKeyDisplayLength).map { scalar -> Unicode.Scalar in
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator: "\u{FFFD}"
            default: scalar
            }
        }
        return String(String.UnicodeScalarView(sanitized)) + (scalars.count > maxKeyDisplayLength ? "…" : "")
    }
}

/// Asks a node for the longest and the blocked message groups of the listed queues that it leads.
struct MessageGroupsRequest: NodeRequest {
    static let name = "message_groups"
    /// The time allowed for reading all keys. It must be well below the requesting node's timeout.
    private static let readTimeout = Interval.milliseconds(400)

    struct QueueGroups: Codable, Sendable {
        var queue: UInt64
        var groups: [MessageGroupInfo]
    }

    /// The Raft groups of the queues.
    var queues: [UInt64]
    /// The `group-by` with which to read the keys; nil to leave them out.
    var groupBy: String?

    func answer(_ view: NodeView) async throws -> [QueueGroups] {
        let deadline = Instant.now + MessageGroupsRequest.readTimeout
        let source = groupBy.flatMap { GroupKeySource($0) }
        let notableByQueue = try await view.mapInTimeSlices(queues) { queue, broker -> NotableGroups? in
            let id = GroupID(queue)
            guard broker.status(of: id)?.leader == broker.nodeID else { return nil }
            return broker.withShard(of: id) { $0.queues.notableGroups(of: id, limit: QueueDiagnosisInput.namedGroups) }
        }
        var answer: [QueueGroups] = []
        for case (let queue, let lists?) in zip(queues, notableByQueue) {
            var groups: [MessageGroupInfo] = []
            var seen: Set<UInt32> = []
            for group in lists.parked + lists.blocked + lists.longest where seen.insert(group.id).inserted {
                var info = MessageGroupInfo(
                    key: nil, waiting: group.waiting, unacknowledged: group.unacknowledged, retrying: group.retrying,
                    parked: group.parked)
                info.isKeyless = group.id == MessageGroup.keyless
                info.isRateLimited = group.isRateLimited
                if let source, !info.isKeyless {
                    info.key = try await view.key(of: group.sample, in: GroupID(queue), by: source, until: deadline)
                }
                groups.append(info)
            }
            answer.append(QueueGroups(queue: queue, groups: groups))
        }
        return answer
    }
}

extension NodeView {
    fileprivate func key(
        of message: MessageID, in queue: GroupID, by source: GroupKeySource, until deadline: Instant
    ) async throws -> String? {
        while Instant.now < deadline {
            let lookup = try await read { broker in
                let lookup = broker.withShard(of: queue) { $0.queues.groupKey(of: message, in: queue, by: source) }
                if case .reading = lookup { broker.setNeedsFlush(of: queue) }
                return lookup
            }
            switch lookup {
            case .found(let key): return MessageGroupInfo.text(ofKey: key.toArray())
            case .missing: return nil
            case .reading: try await pause(for: .milliseconds(5))
            }
        }
        return nil
    }
}
