/// A message id that the publisher assigns, so that the queue can drop duplicates.
public struct PublishingID: Hashable, Sendable {
    /// A hash of the publisher's name.
    public let publisher: UInt64
    /// The sequence number, which increases with each message of the publisher.
    public let number: UInt64

    public init(publisher: UInt64, number: UInt64) {
        self.publisher = publisher
        self.number = number
    }

    /// The ID under which a queue records that it has refused the moved message with this ID.
    var refusal: PublishingID { PublishingID(publisher: ~publisher, number: number) }
}

/// The per-message options of an enqueue command.
public struct PublishOptions: Hashable, Sendable {
    /// Messages of higher priority are delivered first; nil if the publisher set no priority.
    public var priority: UInt8?
    /// Whether a full `drop-head` queue must reject the message instead of dropping an older one. Only for messages
    /// with a publishing ID or a job header.
    public var mustFit = false
    /// Whether the message belongs to the session's last ``TransactionPart``.
    public var isInTransaction = false
    /// The ID of the message's ``MessageGroup``; 0 for a queue without groups.
    public var group: UInt32 = 0
    /// The message's time to live, in milliseconds.
    public var expiration: UInt64?
    /// Whether a message that `isInTransaction` waits for its session's `commit` command instead. Requires the feature
    /// `queue_rules_9`. The field is declared here because it fills padding.
    public var isStaged = false
    /// The delay before the message can be delivered, in milliseconds.
    public var delay: UInt64?
    /// The size of the routing data and properties before the payload; below 2²⁸. The queue's byte limit excludes it.
    @inlinable public var headLength: UInt32 {
        get { headAndFlagBits & ~PublishOptions.flagBits }
        set { headAndFlagBits = headAndFlagBits & PublishOptions.flagBits | newValue & ~PublishOptions.flagBits }
    }
    /// Whether the sender keeps the message if a full queue rejects it, so that the queue must not dead-letter it.
    /// Requires state machine version 4 on all nodes.
    @inlinable public var isKept: Bool {
        get { headAndFlagBits & PublishOptions.keptBySenderBit != 0 }
        set {
            headAndFlagBits =
                newValue
                ? headAndFlagBits | PublishOptions.keptBySenderBit : headAndFlagBits & ~PublishOptions.keptBySenderBit
        }
    }
    /// Whether another queue dead-lettered this message. The target queue then counts only its ready messages, not its
    /// own dead letters, to decide whether it is full. Requires state machine version 5 on all nodes.
    @inlinable public var isDeadLetter: Bool {
        get { headAndFlagBits & PublishOptions.deadLetterBit != 0 }
        set {
            headAndFlagBits =
                newValue
                ? headAndFlagBits | PublishOptions.deadLetterBit : headAndFlagBits & ~PublishOptions.deadLetterBit
        }
    }
    /// Whether the message comes from a shovel or federation link. `publishingID` then holds the link's ID and a
    /// fingerprint for deduplication.
    @inlinable public var isLinked: Bool { headAndFlagBits & PublishOptions.fromLinkBit != 0 }
    /// Whether the shovel or federation link may have sent this message before.
    @inlinable public var mayRepeat: Bool { isLinked && headAndFlagBits & PublishOptions.repeatOrAdmitBit != 0 }
    /// Whether the queue must store the message even if it is full. See `admit`.
    @inlinable public var isAdmitted: Bool { !isLinked && headAndFlagBits & PublishOptions.repeatOrAdmitBit != 0 }
    /// Packs `headLength` and four flags into one word, to speed up the comparison of options for each message.
    @usableFromInline var headAndFlagBits: UInt32
    @inlinable static var keptBySenderBit: UInt32 { 1 << 31 }
    @inlinable static var deadLetterBit: UInt32 { 1 << 30 }
    @inlinable static var fromLinkBit: UInt32 { 1 << 29 }
    /// For a shovel or federation link, this bit marks a possible duplicate. Otherwise it overrides the length limits.
    @inlinable static var repeatOrAdmitBit: UInt32 { 1 << 28 }
    @inlinable static var flagBits: UInt32 { keptBySenderBit | deadLetterBit | fromLinkBit | repeatOrAdmitBit }
    /// The id for deduplication. The queue confirms and drops a duplicate.
    public var publishingID: PublishingID?

    @inlinable public init(
        priority: UInt8? = nil, expiration: UInt64? = nil, delay: UInt64? = nil, headLength: UInt32 = 0,
        publishingID: PublishingID? = nil, isKept: Bool = false
    ) {
        self.priority = priority
        self.expiration = expiration
        self.delay = delay
        headAndFlagBits = headLength & ~PublishOptions.flagBits | (isKept ? PublishOptions.keptBySenderBit : 0)
        self.publishingID = publishingID
    }

    /// Marks the message as sent by a shovel or federation link. This also sets `isKept`.
    public mutating func setLink(_ link: UInt64, fingerprint: UInt64, mayRepeat: Bool) {
        publishingID = PublishingID(publisher: link, number: fingerprint)
        headAndFlagBits |=
            PublishOptions.fromLinkBit | PublishOptions.keptBySenderBit
            | (mayRepeat ? PublishOptions.repeatOrAdmitBit : 0)
    }

    /// Makes even a full queue store the message. A transaction that also acknowledges deliveries needs this: the
    /// acknowledgements always take effect, so its publishes must too. Ignored for shovels and federation links.
    /// Requires state machine version 6.
    public mutating func admit() { if !isLinked { headAndFlagBits |= PublishOptions.repeatOrAdmitBit } }

    /// The encoded field: `headLength`, then `isAdmitted` in bit 28, `mustFit`, `isInTransaction` and `isStaged`.
    var encodedHeadLengthAndFlags: UInt32 {
        get {
            headLength | (isAdmitted ? PublishOptions.repeatOrAdmitBit : 0) | (mustFit ? 1 << 29 : 0)
                | (isInTransaction ? 1 << 30 : 0) | (isStaged ? 1 << 31 : 0)
        }
        set {
            headLength = newValue
            if newValue & PublishOptions.repeatOrAdmitBit != 0 { admit() }
            mustFit = newValue & 1 << 29 != 0
            isInTransaction = newValue & 1 << 30 != 0
            isStaged = newValue & 1 << 31 != 0
        }
    }

    /// Whether two messages can be in one enqueue command. Their groups may differ, but neither may have an ID.
    @inline(__always)
    func sharesHeader(with other: PublishOptions) -> Bool {
        guard case .none = publishingID, case .none = other.publishingID else { return false }
        return headAndFlagBits == other.headAndFlagBits && priority == other.priority && expiration == other.expiration
            && delay == other.delay && (group == 0) == (other.group == 0)
    }

    var flags: UInt8 {
        var flags: UInt8 = priority == nil ? 0 : 1
        if expiration != nil { flags |= 2 }
        if delay != nil { flags |= 4 }
        if encodedHeadLengthAndFlags != 0 { flags |= 8 }
        if publishingID != nil { flags |= 16 }
        if isKept { flags |= 32 }
        if isDeadLetter { flags |= 64 }
        if isLinked { flags |= 128 }
        return flags
    }
}
