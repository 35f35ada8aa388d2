package import QuorumQueue

/// An operator's criteria for selecting messages in a queue. A message must satisfy all that are set.
package struct MessageSelection: Sendable {
    package var state: MessageStatus
    /// The IDs to select, strictly ascending. An empty list selects nothing.
    package var ids: [MessageID]?
    /// Selects the waiting message with this key, in place of `ids`.
    package var job: JobKey?
    /// An SQL filter expression.
    package var filter: String?
    /// A substring that the body must contain.
    package var text: String?
    /// The required `BrowsedMessage.origin` and `reason`. An empty string selects the messages that have none.
    package var origin: String?
    package var reason: String?
    /// Whether a message's origin and reason are those of its first death, instead of its last failure.
    package var usesFirstDeath = false
    /// The maximum number of messages. `MessageScan` ignores it, because its caller counts across pages.
    package var count: Int?
    /// Only higher IDs are selected.
    package var after = MessageID(rawValue: 0)
    /// Whether messages are listed by their place in the delivery order (`PlaceListing`). `after` is then a place.
    package var isByPlace = false
    /// The highest ID that is selected.
    package var end: MessageID?

    package init(state: MessageStatus = .ready) { self.state = state }

    package var examinesContents: Bool { filter != nil || text != nil || origin != nil || reason != nil }
}
