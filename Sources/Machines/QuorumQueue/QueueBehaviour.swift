/// What differs between the versions of the queue's state machine. A log is replayed by the rules of the version that
/// wrote it, so no rule of a released version may change.
package struct QueueBehaviour: Sendable {
    private let version: UInt32

    package init(_ version: UInt32) { self.version = version }

    /// Deliveries and limits are settled before a command such as `get` looks at the queue.
    package var servesBeforeQueries: Bool { version >= 2 }
    /// A lost consumer fails only its oldest message, and another may take its place.
    package var replacesLostConsumers: Bool { version >= 2 }
    package var storesSeal: Bool { version >= 2 }
    package var storesGapsAsRanges: Bool { version >= 2 }

    package var sealsBeforeAutoDeletion: Bool { version >= 3 }
    package var ordersDueMessagesByAge: Bool { version >= 3 }
    /// Numbered messages may arrive out of order.
    package var tracksSkippedNumbers: Bool { version >= 3 }
    /// Dead letters count against a limit only if they have an exchange to go to.
    package var ignoresParkedForLimit: Bool { version >= 3 }

    /// Retries of forwarding a dead letter do not count as deliveries.
    package var ignoresForwardingAttempts: Bool { version >= 4 }
    package var countsAutoAckInFlight: Bool { version >= 4 }
    package var reportsDeadLetteredRefusals: Bool { version >= 4 }
    package var marksRevivedAsRedelivered: Bool { version >= 4 }
    /// A publisher's first number need not be its lowest.
    package var acceptsLowerNumbers: Bool { version >= 4 }

    package var recordsLengths: Bool { version >= 5 }
    /// Without this, two full queues that dead-letter to each other would wait for ever.
    package var admitsDeadLettersPastOwn: Bool { version >= 5 }

    /// A refused message holds up later ones until its retry.
    package var backsOffInOrder: Bool { version >= 6 }
    package var isolatesPoisonMessages: Bool { version >= 6 }
    package var keepsDeadLettersInOrder: Bool { version >= 6 }

    package var numbersDeadLetters: Bool { version >= 7 }
    package var backsOffOnlySerialConsumers: Bool { version >= 7 }
    package var retriesGroupsInTurn: Bool { version >= 7 }
    package var limitsDelayedMessages: Bool { version >= 7 }
    package var reappliesRulesAtUpgrade: Bool { version >= 7 }
    package var forgetsKeys: Bool { version >= 7 }

    package var usesDeadLetterFloors: Bool { version >= 8 }
    package var recallsSingleDeadLetters: Bool { version >= 8 }
    package var expiresBeforeCounting: Bool { version >= 8 }
    package var extendsDefaultDeliveryLimit: Bool { version >= 8 }
}
