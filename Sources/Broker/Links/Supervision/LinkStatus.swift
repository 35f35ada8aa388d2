package import Primitives

package struct LinkID: Hashable, Sendable, Codable {
    package enum Kind: String, Hashable, Sendable, Codable {
        case shovel
        case exchange
        case queue
    }

    package var kind: Kind
    package var vhost: String
    /// The name of the shovel, or of the federated exchange or queue.
    package var name: String
    /// The name of the federation upstream; empty for a shovel.
    package var upstream: String
    /// The name of the upstream exchange or queue; empty for a shovel.
    package var source = ""

    package var isStatic: Bool { vhost == StaticShovel.vhost }
    package var shovelType: String { isStatic ? "static" : "dynamic" }

    package init(_ kind: Kind, vhost: String, name: String, upstream: String = "") {
        self.kind = kind
        self.vhost = vhost
        self.name = name
        self.upstream = upstream
    }
}

/// The status of a link on the node that runs it. It contains no credentials.
package struct LinkStatus: Hashable, Sendable, Codable {
    package enum State: String, Hashable, Sendable, Codable {
        /// The link is connecting for the first time.
        case starting
        case running
        /// The link is connected but takes no messages, because its federated queue has no consumer that needs them.
        case standby
        /// The target refuses messages, and the link is backing off.
        case refused
        /// The target has an alarm, so the link takes no messages.
        case blocked
        /// One end has failed for `reason`. The link reconnects, unless its definition forbids that.
        case failed
        case paused
    }

    /// The link's delivery guarantee, which depends on the brokers at its ends.
    package enum Guarantee: String, Hashable, Sendable, Codable {
        case exactlyOnce = "exactly-once"
        case atLeastOnce = "at-least-once"
    }

    package var id: LinkID
    package var state = State.starting
    /// When the state last changed, in milliseconds since 1970.
    package var since: UInt64
    package var reason: String?
    /// The addresses in use or last tried.
    package var sourceURI = ""
    package var targetURI = ""
    /// Nil until both ends have been connected.
    package var guarantee: Guarantee?
    /// The messages that the target has confirmed since the link started on this node.
    package var forwarded: UInt64 = 0
    /// The messages that the link holds and the target has not confirmed.
    package var pending = 0
    /// How many messages are left before the shovel deletes itself; nil for no limit.
    package var remaining: UInt64?
    /// When the target last confirmed a message, in milliseconds since 1970.
    package var lastProgress: UInt64?

    package init(_ id: LinkID, since: WallTime) {
        self.id = id
        self.since = since.milliseconds
    }
}
