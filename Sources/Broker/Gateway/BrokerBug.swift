/// A bug that the simulator plants in the gateway, to prove that its checks detect it.
package enum BrokerBug: Sendable {
    /// A message counts as unroutable when this node's possibly stale metadata have no route for it.
    case trustsOwnMetadata
    /// New replicas are placed without regard to the nodes' alarms.
    case placesOnAlarmedNodes
    /// Only the main event loop places replicas with regard to the nodes' alarms.
    case keepsAlarmsOnMainLoop
    /// A follower with a memory alarm does not tell its leaders how many keys it can keep.
    case keepsKeyCeilingToItself
    /// The other event loops take a queue's first live member for its leader, and never ask another.
    case guessesLeader
    /// The reply to a close does not wait for the channel's queues.
    case confirmsCloseEarly
    /// A queue's refusal of a message is not passed on to the publisher.
    case forgetsRefusals
    /// A transaction settles its deliveries before its publishes are stored.
    case settlesBeforeStored
    /// A commit ends with its client's connection.
    case abandonsCommits
    /// A queue stores each batch of a large transaction as it arrives.
    case stagesNoTransactions
    /// A dead letter is settled before all of its target queues have stored it.
    case buriesEarly
    /// A dead letter is settled although its target queue has refused it.
    case settlesRefusedLetters
    /// Each node numbers the dead letters differently, which defeats their deduplication.
    case renumbersLetters
    /// Dead letters carry no `DeadLetterFloor`, so their targets remember only a fixed range of recent numbers.
    case sendsNoFloor
    /// Targets are not told which numbers above the floor are settled, so one blocked dead letter makes them grow.
    case closesNoGaps
    /// A failed job that has nowhere to go is dropped, although its queue does not say `at-most-once`.
    case dropsUnroutableJobs
    /// A durable auto-delete queue is not replicated.
    case keepsAutoDeleteLocal
    /// A client is refused if the clean-up after another client has deleted what it has just declared.
    case forgetsDeclarations
    /// A conditional delete does not seal the queue, and so ignores its conditions.
    case deletesUnsealed
    /// A metadata change is acknowledged before the other nodes have applied it.
    case answersAlone
    /// A node reports that it has applied a metadata change before its other event loops have.
    case reportsForMainLoop
    /// A node sends commands to queues although its metadata lease has expired.
    case ignoresLease
    /// A declaration is answered while other nodes may still use a deleted queue of the same name.
    case declaresUnfenced
    /// A binding is answered while a node that lacks it may still have a lease.
    case bindsUnfenced
    /// A declaration that changes nothing in the local metadata is answered without asking the leader.
    case repeatsUnconfirmed
    /// The removal of an exchange or a binding is answered while a node that still has it may hold a lease.
    case removesUnfenced
    /// A node confirms the messages that it routed without a lease, although it has missed a binding.
    case confirmsStaleRoutes
    /// The STOMP adapter writes the receipt of a SEND without waiting for its confirm.
    case writesReceiptsEarly
    /// A subscription's cumulative acknowledgement also settles the deliveries of the channel's other subscriptions.
    case settlesOtherSubscriptions
    /// A subscription with credit delivers one message more than its client allows.
    case ignoresCredit
    /// The AMQP 1.0 adapter accepts a message without waiting for its confirm.
    case acceptsEarly
    /// A drain is completed without asking the queue for its ready messages.
    case drainsEarly
    /// An AMQP 1.0 transaction commits although one of its messages was refused.
    case commitsDespiteRefusal
    /// A transaction commits although a delivery that it acknowledges has timed out.
    case commitsRevokedDeliveries
    /// A transaction commits although the queue has given a message that it acknowledges to another consumer.
    case ignoresReclaims
    /// A node whose lease had expired refuses messages whose routes have not changed.
    case refusesForAnyRoute
    /// A publisher is not told that a partition keeps its messages from their queue.
    case hidesPartitions
    /// Confirms wait for a second after a pause, although there are no MQTT clients.
    case waitsAfterEveryPause
    /// A message needs room in the spools for each of its queues.
    case spoolsEachCopy
    /// A message of a delayed exchange is dropped when it is due.
    case dropsDueMessages
    /// A stream behind a delayed exchange gets its messages at once.
    case delaysNothingForStreams
    /// A queue that was declared again counts as having the delayed messages of its predecessor.
    case marksQueuesByName
}
