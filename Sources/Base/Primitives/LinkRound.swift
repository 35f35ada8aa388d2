/// Begins a round of a shovel or federation link at one of its target queues.
///
/// A link starts a round whenever it may send messages again: after connecting to either end, and after a refusal.
public struct LinkRound: Hashable, Sendable {
    /// Identifies the link; not 0.
    public var link: UInt64
    /// Grows when another node takes the link over. A queue refuses the messages of lower epochs.
    public var epoch: UInt64
    /// Grows with each round of an epoch.
    public var number: UInt64
    /// The maximum number of messages that the link has stored but not yet acknowledged at its source; at least 1.
    public var window: UInt16
    /// Whether the fingerprints are hashes of the messages' content, so that different messages may share one.
    public var matchesContent: Bool
    /// Whether the source queue has other consumers, such as a dead connection of the link, so that its redeliveries
    /// may come in any order.
    public var sharesSource = false
    /// Asks the queue to forget the messages of this round so far, because none of them will come again.
    public var forgets = false

    /// Creates a round with `forgets` and `sharesSource` unset.
    public init(link: UInt64, epoch: UInt64, number: UInt64, window: UInt16, matchesContent: Bool) {
        self.link = link
        self.epoch = epoch
        self.number = number
        self.window = window
        self.matchesContent = matchesContent
    }

    /// Writes link, epoch, number (u64), window (u16) and flags (u8: 1 matchesContent, 2 forgets, 4 sharesSource).
    public func encode(into writer: inout ByteWriter) {
        for word in [link, epoch, number] { writer.write(word) }
        writer.write(window)
        writer.write(((matchesContent ? 1 : 0) | (forgets ? 2 : 0) | (sharesSource ? 4 : 0)) as UInt8)
    }

    /// - Throws: if the input is truncated, `link` or `window` is 0, or a flag is unknown.
    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        link = try reader.read()
        epoch = try reader.read()
        number = try reader.read()
        window = try reader.read()
        let flags = try reader.read(UInt8.self)
        guard link != 0, window != 0, flags < 8 else { throw .invalid("round of a link") }
        matchesContent = flags & 1 != 0
        forgets = flags & 2 != 0
        sharesSource = flags & 4 != 0
    }
}
