import PeerLink
import Primitives

/// Sequence numbers that count the ticks in which a main shard sent a peer anything other than gateway messages.
///
/// A worker's message may depend on an earlier one of its main shard, such as a queue's creation or the data directory
/// histories that validate the peer link. Workers use separate connections, so a worker announces the last mark that
/// its main shard sent, and the receiver holds the following messages until that mark has arrived.
struct PeerLinkMarks: Equatable, Sendable {
    var sent: UInt64 = 0
    var received: UInt64 = 0

    static func write(_ mark: UInt64, to outbox: inout PeerOutbox) {
        outbox.append(.mark, group: .topology) { $0.write(mark) }
    }

    static func decode(_ content: Bytes) throws(DecodingFailure) -> UInt64 {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try reader.read()
        }
    }
}

/// A worker's share of the link to one peer.
struct WorkerPeerLink {
    /// The maximum number of bytes buffered while waiting for a mark. Beyond this, the peer link is reset.
    private static let waitingLimit = 64 << 20

    /// Distinguishes this peer link from earlier ones to the same peer.
    let number: UInt64
    /// Nil if the main shard relays the worker's messages.
    let route: PeerRoute?
    var marks = PeerLinkMarks()
    /// Whether the connection that carries the worker's messages has more data than it can take.
    var isBackedUp = false
    /// The bytes passed to the main shard for relaying that it has not acknowledged yet.
    var relayedBytes = 0
    private var announcedMark: UInt64 = 0
    /// Starts at 1, because the first mark follows the data directory histories, which must precede all messages.
    private var awaitedMark: UInt64 = 1
    private var waiting = Ring<Bytes>()
    private var waitingBytes = 0

    init(number: UInt64, route: PeerRoute?) {
        self.number = number
        self.route = route
    }

    /// Returns the payload that has to precede the next ones, if the main shard has sent a mark since the last call.
    mutating func takeAnnouncement() -> Bytes? {
        guard announcedMark < marks.sent else { return nil }
        announcedMark = marks.sent
        var outbox = PeerOutbox()
        PeerLinkMarks.write(announcedMark, to: &outbox)
        return outbox.take().first
    }

    /// Queues a payload of the worker's own connection. Returns false if too much is waiting.
    mutating func add(_ payload: Bytes) -> Bool {
        guard waitingBytes < Self.waitingLimit else { return false }
        waiting.append(payload)
        waitingBytes += payload.count
        return true
    }

    /// Returns the next payload whose mark has arrived.
    mutating func next() throws(DecodingFailure) -> Bytes? {
        while awaitedMark <= marks.received, let payload = waiting.popFirst() {
            waitingBytes -= payload.count
            var reader = PeerPayloadReader(payload)
            guard let first = try reader.next(), first.kind == .mark else { return payload }
            awaitedMark = max(awaitedMark, try PeerLinkMarks.decode(first.content))
        }
        return nil
    }
}
