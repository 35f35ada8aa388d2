import PeerLink
import Primitives

/// Marks are sequence numbers that count the ticks in which a main shard sent a peer anything other than gateway
/// messages.
///
/// A worker's message may depend on an earlier one of its main shard, such as a queue's creation or the start histories
/// that validate the peer link. Workers use separate connections, so a worker announces the last mark that its main
/// shard sent, and the receiver holds the following messages until that mark has arrived.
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

/// A worker shard's share of one peer link.
struct WorkerPeerLink {
    /// The most bytes that are buffered while waiting for the main connection to catch up. More reset the peer link.
    private static let waitingLimit = 64 << 20

    /// Distinguishes this peer link from earlier ones to the same peer.
    let number: UInt64
    /// The target of the worker shard's own connection; nil if the main shard relays its messages.
    let route: PeerRoute?
    var marks = PeerLinkMarks()
    /// Whether the connection that carries the worker's messages has more data than it can take.
    var isBackedUp = false
    /// The bytes passed to the main shard for relaying that it has not acknowledged yet.
    var relayedBytes = 0
    private var announcedMark: UInt64 = 0
    /// The main connection's sequence number that payloads wait for. It starts at 1, so the start histories come first.
    private var awaitedMark: UInt64 = 1
    private var waiting = Ring<Bytes>()
    private var waitingBytes = 0

    init(number: UInt64, route: PeerRoute?) {
        self.number = number
        self.route = route
    }

    /// Returns a payload that announces the main connection's sequence number, if that has advanced. Send it first.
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

    /// Returns the next received payload, once the messages that preceded it on the main connection have arrived.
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
