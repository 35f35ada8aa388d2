import Primitives

/// The connection to one end of a link, and when and where to connect next.
struct LinkEnd {
    /// A connection that lasts this long counts as successful, even if it moved no message.
    private static let stableConnectionTime = Interval.seconds(10)

    private let uris: [LinkURI]
    /// The address of an AMQP 1.0 end; nil for AMQP 0-9-1.
    private let address: String?
    private let longestDelay: Interval?
    private var index: Int
    /// The attempts that have failed since a connection last worked.
    private var failures = 0
    private var preparedAt: Instant?

    /// Set from the attempt to connect until the failure.
    var connection: (any EndConnection)?
    /// When to connect; nil while there is a connection, and after giving up.
    private(set) var nextAttempt: Instant? = .zero
    /// Why the last connection failed; nil once another one is prepared.
    private(set) var failure: String?

    /// - Parameter random: chooses the first URI, so that links spread over a cluster's nodes.
    init(_ uris: [LinkURI], address: String?, longestDelay: Interval?, random: UInt64) {
        self.address = address
        self.uris = uris
        self.longestDelay = longestDelay
        index = Int(random % UInt64(uris.count))
    }

    var uri: LinkURI { uris[index] }
    /// The connection, once the role has prepared it.
    var prepared: (any EndConnection)? { preparedAt == nil ? nil : connection }
    /// The prepared connection, for features that need AMQP 0-9-1: deduplication and passive declarations.
    var amqp091: LinkConnection? { address == nil ? prepared as? LinkConnection : nil }

    mutating func connectIfDue(name: String, _ context: LinkContext, owner: any LinkConnectionOwner) {
        guard let due = nextAttempt, due <= context.now else { return }
        nextAttempt = nil
        if let address {
            connection = AMQP10EndConnection(to: uri, address: address, name: name, context, owner: owner)
        } else {
            connection = LinkConnection(to: uri, name: name, context, owner: owner)
        }
    }

    mutating func notePrepared(at now: Instant) {
        preparedAt = now
        failure = nil
    }

    mutating func noteProgress() { failures = 0 }

    /// Schedules the next attempt. Each URI is first tried without a delay. After that the delay doubles from 100 ms
    /// with each pass.
    ///
    /// - Returns: the delay until the next attempt; nil if there is none.
    mutating func noteFailure(_ reason: String, at now: Instant) -> Interval? {
        let wasPrepared = preparedAt != nil
        if let preparedAt, now - preparedAt > LinkEnd.stableConnectionTime { failures = 0 }
        connection = nil
        preparedAt = nil
        failure = "\(uri): \(reason)"
        failures += 1
        guard longestDelay != nil || (!wasPrepared && failures < uris.count) else { return nil }
        index = (index + 1) % uris.count
        let passes = (failures - 1) / uris.count
        let isPassComplete = passes > 0 && (failures - 1).isMultiple(of: uris.count)
        let delay = isPassComplete ? min(.milliseconds(50 << min(passes, 30)), longestDelay ?? .zero) : .zero
        nextAttempt = now + delay
        return delay
    }
}
