/// A mistake that a simulation puts into a broker, to show that it finds it.
package enum BrokerBug: Sendable {
    /// What this node's copy of the metadata has no way for counts as unrouted.
    case trustsOwnMetadata
    /// A queue's refusal does not reach the publisher.
    case forgetsRefusals
    /// A transaction takes messages from their queue before what it publishes is stored elsewhere.
    case settlesBeforeStored
    /// A dead letter is settled before all its queues have it.
    case buriesEarly
    /// The conditions of a deletion are judged by the counts of a moment ago.
    case deletesUnsealed
    /// A change of the metadata is answered when one node has it.
    case answersAlone
}
