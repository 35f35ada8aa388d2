/// The bugs that the simulator can plant in the queue state machine, to test that its checks detect them.
package enum QueueBug: Hashable, Sendable {
    /// Each process serves consumers in a different order, as it would by iterating over a `Dictionary`.
    case servesByHash(seed: UInt64)
    /// The newest commands of a session are applied again when they are resent.
    case repeatsNewest
    case opensUnknownSessions
    /// The queue stores a duplicate when a shovel or federation link resends a message.
    case storesRepeatsOfLinks
    /// After rejecting a message from a shovel or federation link, the queue accepts later ones out of order.
    case letsLinksOvertake
    /// When a shovel or federation link reconnects, its old consumer keeps its unsettled messages.
    case keepsOldLinkConsumers
    /// A message that waits for a retry does not use a slot of its group, so later messages overtake it.
    case retryFreesSlot
    /// Redeliveries do not count against the delivery rate.
    case redeliveriesAreFree
    /// `basic.get` takes a message from a paused queue.
    case getIgnoresPause
    /// A job keeps its key after its delivery, so later publishes are discarded.
    case deliveryKeepsKey
    /// The messages of an abandoned move are deleted instead of returning to the queue.
    case lapsedReservationIsLost
    /// `DeadLetterFloor` ignores the dead letters that the forwarding consumer holds.
    case floorPassesBlockedLetters
    /// An edit of one blocked dead letter recalls all of them from the forwarding consumer.
    case recallsAllLetters
    /// An edit recalls a dead letter although a copy of it is on its way to a target.
    case recallsLettersInTransit
    /// A target stores the late copies of a forwarder that has been replaced.
    case acceptsReplacedForwarders
    /// A late acknowledgement removes a reclaimed message from the consumer that has it now.
    case settlesReclaimed
}
