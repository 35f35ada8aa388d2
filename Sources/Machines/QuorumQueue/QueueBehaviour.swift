/// The rules that differ between versions of the queue's state machine. A log is replayed by the rules of the version
/// that wrote it, so no rule of a released version may change.
package struct QueueBehaviour: Sendable {
    private let version: UInt32

    package init(_ version: UInt32) { self.version = version }

    /// The queue delivers messages and enforces its limits before it applies a command such as `get`.
    package var servesBeforeQueries: Bool { version >= 2 }
    /// Only a lost consumer's oldest message counts as a failed delivery, and a new consumer may replace a lost one.
    package var replacesLostConsumers: Bool { version >= 2 }
    package var snapshotsSealedFlag: Bool { version >= 2 }
    package var storesGapsAsRanges: Bool { version >= 2 }

    /// A snapshot records that the last consumer has left, so that any leader deletes an auto-delete queue.
    package var snapshotsAbandonment: Bool { version >= 9 }
    /// The messages of a stream count for `ifEmpty`.
    package var sealsOnlyEmptyStreams: Bool { version >= 9 }
    package var ordersDueMessagesByAge: Bool { version >= 3 }
    /// Deduplication tracks gaps in a publisher's sequence numbers, so that messages may arrive out of order.
    package var tracksSkippedNumbers: Bool { version >= 3 }
    /// Dead letters count against a length limit only if the queue has a dead-letter exchange.
    package var ignoresParkedForLimit: Bool { version >= 3 }

    /// Retries of forwarding a dead letter do not count as deliveries.
    package var ignoresForwardingAttempts: Bool { version >= 4 }
    package var countsAutoAckInFlight: Bool { version >= 4 }
    package var reportsDeadLetteredRefusals: Bool { version >= 4 }
    package var marksRevivedAsRedelivered: Bool { version >= 4 }
    /// Deduplication also tracks sequence numbers below the first one received from a publisher.
    package var acceptsLowerNumbers: Bool { version >= 4 }

    package var recordsLengths: Bool { version >= 5 }
    /// A queue ignores its own dead letters when it admits one. Otherwise two full queues could block each other.
    package var ignoresOwnDeadLettersForLimit: Bool { version >= 5 }

    /// A nacked message blocks later ones until its retry.
    package var backsOffInOrder: Bool { version >= 6 }
    package var isolatesPoisonMessages: Bool { version >= 6 }
    package var keepsDeadLettersInOrder: Bool { version >= 6 }

    package var numbersDeadLetters: Bool { version >= 7 }
    package var backsOffOnlySerialConsumers: Bool { version >= 7 }
    package var limitsGroupRetryPriority: Bool { version >= 7 }
    package var limitsDelayedMessages: Bool { version >= 7 }
    package var reappliesRulesAtUpgrade: Bool { version >= 7 }
    package var forgetsKeys: Bool { version >= 7 }

    /// Times that clients give, and those of a stream's chunks, follow the cluster's clock after it was set back.
    package var knowsClockLead: Bool { version >= 9 }

    package var usesDeadLetterFloors: Bool { version >= 8 }
    package var recallsSingleDeadLetters: Bool { version >= 8 }
    /// An edit skips a dead letter of which a copy may be in transit, and a target refuses a replaced forwarder's copy.
    package var guardsCopiesInTransit: Bool { version >= 9 }
    package var closesSettledGaps: Bool { version >= 9 }
    package var expiresBeforeCounting: Bool { version >= 8 }
    package var extendsDefaultDeliveryLimit: Bool { version >= 8 }

    /// The queue remembers which deliveries it has taken from a single active consumer.
    package var recordsReclaims: Bool { version >= 9 }
    /// A message whose TTL ends in the millisecond of its requeue, such as a TTL of 0, is not delivered again.
    package var expiresAtRequeue: Bool { version >= 9 }
}
