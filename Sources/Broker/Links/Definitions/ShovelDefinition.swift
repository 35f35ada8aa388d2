package import AMQP
package import Primitives

/// A shovel's parameter after validation.
package struct ShovelDefinition: Hashable, Sendable {
    package enum Source: Hashable, Sendable {
        case queue(String)
        case exchange(String, key: String)
        /// A node of an AMQP 1.0 broker.
        case address(String)

        var queue: String? {
            switch self {
            case .queue(let name): name
            case .exchange: nil
            case .address(let address): ShovelDefinition.queue(at: address)
            }
        }
    }

    package enum Target: Hashable, Sendable {
        case queue(String)
        /// Nil keeps the message's own exchange or routing key.
        case exchange(String?, key: String?)
        /// A node of an AMQP 1.0 broker.
        case address(String)

        var queue: String? {
            switch self {
            case .queue(let name): name
            case .exchange: nil
            case .address(let address): ShovelDefinition.queue(at: address)
            }
        }
    }

    package enum DeleteAfter: Hashable, Sendable {
        case never
        /// When it has moved as many messages as were ready when it started.
        case queueLength
        case count(UInt64)
    }

    /// Not empty, like `targetURIs`.
    package var sourceURIs: [LinkURI]
    package var targetURIs: [LinkURI]
    /// `amqp091`, `local` or `amqp10`, as the status reports it. The first two use the same code.
    package var sourceProtocol = "amqp091"
    package var targetProtocol = "amqp091"
    package var source: Source
    package var target: Target
    /// Used only for a queue that does not exist yet, like `targetQueueArguments`.
    package var sourceQueueArguments = FieldTable()
    package var targetQueueArguments = FieldTable()
    /// The declarations that a static shovel sends on each new AMQP 0-9-1 connection, like `targetDeclarations`.
    var sourceDeclarations: [Method] = []
    var targetDeclarations: [Method] = []
    /// Whether a missing queue is an error instead of being declared.
    package var isSourcePredeclared = false
    package var isTargetPredeclared = false
    package var consumerArguments = FieldTable()
    /// Empty to let the source choose one.
    package var consumerTag = ""
    /// At least 1.
    package var prefetch: UInt16 = 1_000
    /// Nil if the shovel does not reconnect.
    package var reconnectDelay: Interval? = .seconds(5)
    package var deleteAfter = DeleteAfter.never
    package var deleteAfterDuration: Interval?
    package var addsForwardHeaders = false
    package var addsTimestampHeader = false
    /// The properties that replace those of each message. They never include headers.
    package var publishProperties = BasicProperties()
    package var sectionChanges = SectionChanges()
    /// Whether messages enter the target queue with their own exchange and routing key (`dest-keep-routing`).
    package var keepsRouting = false
    /// Whether the definition sets `dest-deduplicate`, a key of version 0.2.0 that only causes a warning.
    var asksForDeduplication = false
    /// Whether the shovel is protected from `DELETE /api/shovels`.
    package var isInternal = false

    package init(sourceURIs: [LinkURI], source: Source, targetURIs: [LinkURI], target: Target) {
        self.sourceURIs = sourceURIs
        self.source = source
        self.targetURIs = targetURIs
        self.target = target
    }

    /// The queue that an AMQP 1.0 address means in this cluster, if it is `/queues/NAME` or a plain name.
    private static func queue(at address: String) -> String? {
        guard address.hasPrefix("/") else { return address }
        guard address.hasPrefix("/queues/") else { return nil }
        return try? LinkURI.decode(Substring(address.unicodeScalars.dropFirst("/queues/".count)))
    }
}
