/// Counts the connection, channel and queue events on one event loop since the node started.
package struct Churn: Hashable, Sendable {
    package var connectionsOpened: UInt64 = 0
    package var connectionsClosed: UInt64 = 0
    package var channelsOpened: UInt64 = 0
    package var channelsClosed: UInt64 = 0
    /// Successful queue declarations, including those of existing queues.
    package var queuesDeclared: UInt64 = 0
    /// Each queue is counted by the node that was its initial leader.
    package var queuesCreated: UInt64 = 0
    /// Counted by the same node as `queuesCreated`.
    package var queuesDeleted: UInt64 = 0

    package init() {}

    package static func += (sum: inout Churn, more: Churn) {
        sum.connectionsOpened += more.connectionsOpened
        sum.connectionsClosed += more.connectionsClosed
        sum.channelsOpened += more.channelsOpened
        sum.channelsClosed += more.channelsClosed
        sum.queuesDeclared += more.queuesDeclared
        sum.queuesCreated += more.queuesCreated
        sum.queuesDeleted += more.queuesDeleted
    }
}
