/// The counts of all clients, added up.
package struct ClientSums: Sendable {
    /// The open channels' consumers, prefetch counts and pending messages.
    package private(set) var channels = ChannelSnapshot(client: ClientIdentity(), number: 0)
    /// The bytes include those of closed connections.
    package private(set) var receivedBytes: UInt64 = 0
    package private(set) var sentBytes: UInt64 = 0

    package init() {}

    package static func += (sum: inout ClientSums, more: ClientSums) {
        sum.add(more.channels)
        sum.receivedBytes += more.receivedBytes
        sum.sentBytes += more.sentBytes
    }

    mutating func addBytes(received: UInt64, sent: UInt64) {
        receivedBytes += received
        sentBytes += sent
    }

    mutating func add(_ channel: ChannelSnapshot) {
        channels.consumers += channel.consumers
        channels.unacknowledged += channel.unacknowledged
        channels.unconfirmed += channel.unconfirmed
        channels.prefetch = UInt32(clamping: UInt64(channels.prefetch) + UInt64(channel.prefetch))
        guard let more = channel.uncommitted else { return }
        let (messages, acknowledgements) = channels.uncommitted ?? (0, 0)
        channels.uncommitted = (messages + more.messages, acknowledgements + more.acknowledgements)
    }
}
