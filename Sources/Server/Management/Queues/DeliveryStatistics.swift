import ManagementFormat
import NodeRuntime
import Primitives
import QuorumQueue
import Replication

/// A queue's pause, its delivery limits and the counts of its message groups. A limit of 0 means none. Other releases
/// depend on the field names.
package struct DeliveryStatistics: Codable, Sendable {
    package var isPaused = false
    /// Milliseconds since 1970; nil unless the pause has an end.
    package var pausedUntil: Int?
    package var rate = 0
    /// The interval of both rates, in milliseconds.
    package var interval = 1_000
    /// Whether the delivery rate limit was exhausted at the time of the last log entry.
    package var isRateLimited = false
    package var maxUnacknowledged = 0
    package var isAtUnacknowledgedLimit = false
    package var groupConcurrency = 1
    package var groupMaxLength = 0
    package var groupRate = 0
    package var groups = 0
    package var eligibleGroups = 0
    package var rateLimitedGroups = 0
    package var parkedGroups = 0
    /// The ready messages of groups that are not eligible.
    package var blockedMessages = 0

    package init() {}

    /// Returns nil for a queue that uses none of these features.
    init?(_ status: DeliveryStatus?, _ broker: NodeBroker) {
        guard let status else { return nil }
        let limits = status.limits
        // Compare with the wall clock, because the state machine's time does not advance while its log is idle.
        if let end = status.pausedUntil, end.milliseconds > broker.clusterMilliseconds(at: .now, WallClock()) {
            isPaused = true
            pausedUntil = end == QueueMachine.indefinitely ? nil : Int(clamping: end.milliseconds)
        }
        guard isPaused || limits.rate > 0 || limits.maxUnacknowledged > 0 || limits.grouping != 0 || status.groups > 0
        else { return nil }
        rate = Int(limits.rate)
        interval = Int(limits.interval)
        isRateLimited = status.isRateLimited
        maxUnacknowledged = Int(limits.maxUnacknowledged)
        isAtUnacknowledgedLimit = status.isAtUnacknowledgedLimit
        groupConcurrency = Int(limits.groupConcurrency)
        groupMaxLength = Int(limits.groupMaxLength)
        groupRate = Int(limits.groupRate)
        groups = status.groups
        eligibleGroups = status.eligibleGroups
        rateLimitedGroups = status.rateLimitedGroups
        parkedGroups = status.parkedGroups
        blockedMessages = status.blockedMessages
    }
}

/// The fields of a queue's JSON that concern its pause and its message groups.
struct DeliveryView: Encodable {
    var paused_until: JSON
    var groups: Int
    var groups_eligible: Int
    var groups_parked: Int
    // The ready messages of groups that may not deliver now.
    var messages_blocked: Int

    init(_ numbers: DeliveryStatistics) {
        paused_until = numbers.pausedUntil.map { .integer(Int64($0)) } ?? .null
        groups = numbers.groups
        groups_eligible = numbers.eligibleGroups
        groups_parked = numbers.parkedGroups
        messages_blocked = numbers.blockedMessages
    }
}
