/// The number that a publisher gave its message, so that the queue drops what it has already.
public struct PublishingID: Hashable, Sendable {
    /// A hash of the publisher's name.
    public let publisher: UInt64
    /// Higher for each message of the publisher.
    public let number: UInt64

    /// Names a message.
    public init(publisher: UInt64, number: UInt64) {
        self.publisher = publisher
        self.number = number
    }
}

/// What the publisher of a message asks of the queue.
public struct PublishOptions: Hashable, Sendable {
    /// Higher ones are delivered first; nil when the publisher set none.
    public var priority: UInt8?
    /// Milliseconds to live.
    public var expiration: UInt64?
    /// Milliseconds until it can be delivered.
    public var delay: UInt64?
    /// Bytes at the beginning of the body that do not count towards a limit of bytes; below 2²⁸.
    @inlinable public var headLength: UInt32 {
        get { headAndMarks & ~PublishOptions.marks }
        set { headAndMarks = headAndMarks & PublishOptions.marks | newValue & ~PublishOptions.marks }
    }
    /// The sender keeps the message if the queue is full: it becomes no dead letter of that queue. All nodes have to
    /// know version 4 of the machine.
    @inlinable public var isKept: Bool {
        get { headAndMarks & PublishOptions.kept != 0 }
        set { headAndMarks = newValue ? headAndMarks | PublishOptions.kept : headAndMarks & ~PublishOptions.kept }
    }
    /// The message is a dead letter of some queue, so only ready messages count against the limits of this one. All
    /// nodes have to know version 5 of the machine.
    @inlinable public var isDeadLetter: Bool {
        get { headAndMarks & PublishOptions.dead != 0 }
        set { headAndMarks = newValue ? headAndMarks | PublishOptions.dead : headAndMarks & ~PublishOptions.dead }
    }
    /// The message is from a link: `publishingID` holds the link and the message's fingerprint. All nodes have to know
    /// the feature `links`.
    @inlinable public var isLinked: Bool { headAndMarks & PublishOptions.linked != 0 }
    /// The link may have sent the message before.
    @inlinable public var mayRepeat: Bool { isLinked && headAndMarks & PublishOptions.repeated != 0 }
    /// Whether the queue must store the message even if it is full. See `admit`.
    @inlinable public var isAdmitted: Bool { !isLinked && headAndMarks & PublishOptions.repeated != 0 }
    /// The head's length and the flags share one word, because options are compared for each message.
    @usableFromInline var headAndMarks: UInt32
    @inlinable static var kept: UInt32 { 1 << 31 }
    @inlinable static var dead: UInt32 { 1 << 30 }
    @inlinable static var linked: UInt32 { 1 << 29 }
    /// It means `mayRepeat` for the message of a link, and `isAdmitted` for any other.
    @inlinable static var repeated: UInt32 { 1 << 28 }
    @inlinable static var marks: UInt32 { kept | dead | linked | repeated }
    /// A message that the queue had before is confirmed and dropped.
    public var publishingID: PublishingID?

    /// Wishes; none unless said.
    @inlinable public init(
        priority: UInt8? = nil, expiration: UInt64? = nil, delay: UInt64? = nil, headLength: UInt32 = 0,
        publishingID: PublishingID? = nil, isKept: Bool = false
    ) {
        self.priority = priority
        self.expiration = expiration
        self.delay = delay
        headAndMarks = headLength & ~PublishOptions.marks | (isKept ? PublishOptions.kept : 0)
        self.publishingID = publishingID
    }

    /// Marks the message as one of a link, which keeps it if the queue is full.
    public mutating func setLink(_ link: UInt64, fingerprint: UInt64, mayRepeat: Bool) {
        publishingID = PublishingID(publisher: link, number: fingerprint)
        headAndMarks |= PublishOptions.linked | PublishOptions.kept | (mayRepeat ? PublishOptions.repeated : 0)
    }

    /// Forbids the queue to refuse the message, because the acknowledgements of its transaction do not wait for the
    /// answer. It has no effect on the message of a link. All nodes have to know version 6 of the machine.
    public mutating func admit() { if !isLinked { headAndMarks |= PublishOptions.repeated } }

    /// The head's length as it stands in a command header, where its bit 28 is `isAdmitted`.
    var encodedHead: UInt32 {
        get { isAdmitted ? headLength | PublishOptions.repeated : headLength }
        set {
            headLength = newValue
            if newValue & PublishOptions.repeated != 0 { admit() }
        }
    }

    /// As they stand in a command header.
    var flags: UInt8 {
        var flags: UInt8 = priority == nil ? 0 : 1
        if expiration != nil { flags |= 2 }
        if delay != nil { flags |= 4 }
        if encodedHead != 0 { flags |= 8 }
        if publishingID != nil { flags |= 16 }
        if isKept { flags |= 32 }
        if isDeadLetter { flags |= 64 }
        if isLinked { flags |= 128 }
        return flags
    }
}
