/// A rule of the queue state machine that the simulator breaks on purpose.
package enum QueueBug: Hashable, Sendable {
    /// Each process serves consumers in a different order, as it would by iterating over a `Dictionary`.
    case servesByHash(seed: UInt64)
    /// The newest commands of a session are applied again when they are resent.
    case repeatsNewest
    /// A command for a session that is not open opens the session.
    case opensUnknownSessions
    /// The queue stores a duplicate when a shovel or federation link resends a message.
    case storesRepeatsOfLinks
    /// After rejecting a message from a shovel or federation link, the queue accepts later ones out of order.
    case letsLinksOvertake
    /// When a shovel or federation link reconnects, its old consumer keeps its unsettled messages.
    case keepsOldLinkConsumers
    /// A message that waits for a retry does not hold its group.
    case retryFreesSlot
    /// Redeliveries do not count against the delivery rate.
    case redeliveriesAreFree
    /// `basic.get` takes a message from a paused queue.
    case getIgnoresPause
    /// A job keeps its key after its delivery, so later publishes are discarded.
    case deliveryKeepsKey
    /// A repeated move stores its messages again.
    case ignoresReceipts
    /// The messages of an abandoned move vanish instead of returning.
    case lapsedReservationIsLost
    /// A new leader does not reserve the messages that its predecessor may have sent ahead.
    case forgetsLookahead
    /// The floor ignores the dead letters that the forwarder holds.
    case floorPassesBlockedLetters
    /// An edit of one blocked letter takes all of them from the forwarder.
    case recallsAllLetters
}
