package import QuorumQueue

/// Which messages of a queue an operator means. All given criteria must hold.
package struct MessageSelection: Sendable {
    package var state: MessageStatus
    /// Strictly ascending. An empty list selects nothing.
    package var ids: [MessageID]?
    /// Selects the waiting message with this key, in place of `ids`.
    package var job: JobKey?
    /// An SQL expression.
    package var filter: String?
    /// A text that the body contains.
    package var text: String?
    /// See `BrowsedMessage`. An empty text selects the messages that have no origin, or no reason.
    package var origin: String?
    package var reason: String?
    /// Whether a message's origin and reason are those of its first death, instead of its last failure.
    package var usesFirstDeath = false
    /// The most messages. A scan ignores it, because its caller counts across pages.
    package var count: Int?
    /// Only higher IDs are selected.
    package var after = MessageID(rawValue: 0)
    /// Whether the messages are taken in the order of a `PlaceListing`. `after` is then a place.
    package var isByPlace = false
    /// The highest ID that is selected.
    package var end: MessageID?

    package init(state: MessageStatus = .ready) { self.state = state }

    /// Whether a message has to be read to decide whether it is selected.
    package var examinesContents: Bool { filter != nil || text != nil || origin != nil || reason != nil }
}
