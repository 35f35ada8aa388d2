/// A rule of the queue state machine that the simulator breaks on purpose.
package enum QueueBug: Hashable, Sendable {
    /// Each process serves consumers in a different order, as it would by iterating over a `Dictionary`.
    case servesByHash(seed: UInt64)
    /// The newest commands of a session are applied again when they are resent.
    case repeatsNewest
    /// A command for a session that is not open opens the session.
    case opensUnknownSessions
    /// A message that a link sends again is stored again.
    case storesRepeatsOfLinks
    /// After refusing a message of a link, the queue accepts the link's next ones.
    case letsLinksOvertake
    /// A link's old consumer keeps its messages when the link attaches again.
    case keepsOldLinkConsumers
}
