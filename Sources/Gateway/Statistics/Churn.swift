/// What came and went on an event loop since the node started.
package struct Churn: Hashable, Sendable {
    /// Connections accepted.
    package var connectionsOpened: UInt64 = 0
    /// Connections ended.
    package var connectionsClosed: UInt64 = 0
    /// Channels opened.
    package var channelsOpened: UInt64 = 0
    /// Channels ended.
    package var channelsClosed: UInt64 = 0
    /// Declarations of queues that succeeded, new or not.
    package var queuesDeclared: UInt64 = 0
    /// Queues that came to be; counted by the node that was first to lead them.
    package var queuesCreated: UInt64 = 0
    /// Queues that are no more; likewise.
    package var queuesDeleted: UInt64 = 0
    /// Logins that succeeded.
    package var loginsSucceeded: UInt64 = 0
    /// Logins that were refused.
    package var loginsFailed: UInt64 = 0

    /// Nothing yet.
    package init() {}

    /// Adds what another event loop counted.
    package static func += (sum: inout Churn, more: Churn) {
        sum.connectionsOpened += more.connectionsOpened
        sum.connectionsClosed += more.connectionsClosed
        sum.channelsOpened += more.channelsOpened
        sum.channelsClosed += more.channelsClosed
        sum.queuesDeclared += more.queuesDeclared
        sum.queuesCreated += more.queuesCreated
        sum.queuesDeleted += more.queuesDeleted
        sum.loginsSucceeded += more.loginsSucceeded
        sum.loginsFailed += more.loginsFailed
    }
}
