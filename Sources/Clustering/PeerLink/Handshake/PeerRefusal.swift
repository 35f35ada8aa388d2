package import Primitives

/// Why a connection was not established. The codes are part of the protocol.
package enum PeerRefusalCode: UInt8, Hashable, Sendable {
    case malformed = 1
    /// The two sides have no protocol version in common.
    case version = 2
    /// The two sides belong to different clusters.
    case cluster = 3
    /// The dialled node is not the one that was meant.
    case misdirected = 4
    /// The other side is not configured as a peer here.
    case unknownNode = 5
    /// The proof does not hold: different secrets, or a replay.
    case secret = 6
    /// A newer process of that node, or a newer connection from it, is known.
    case stale = 7
    /// The node's store, or something else the caller looks at, was not accepted.
    case notAdmitted = 8
    /// Too many connections that have not proved who they are.
    case busy = 9
    case timeout = 10
    /// Another store has taken the place of the node's, or the cluster has left the node's release behind: this process
    /// never counts again.
    case retired = 11
    /// The data directory is an older copy of itself: the node has forgotten what it promised since. Only for nodes
    /// that say what they found in it (`AuthenticatedPeer.found`); older ones cannot read this code.
    case wentBack = 12
    /// The same, and there may be no majority without the node: an operator has to decide.
    case older = 13
}

/// A refusal with a sentence for the log.
///
/// Later versions append fields; a decoder ignores what follows the ones it knows.
package struct PeerRefusal: Error, Hashable, Sendable {
    /// Bytes of text that travel at most.
    static let maximumText = 512

    package var code: PeerRefusalCode
    /// Why, for people; at most 512 bytes travel.
    package var text: String
    /// The later start of the refused node that the peer knows, where that is the reason.
    package var known: Incarnation?

    package init(_ code: PeerRefusalCode, _ text: String, known: Incarnation? = nil) {
        self.code = code
        self.text = text
        self.known = known
    }

    /// A process comes after a later one of its node.
    package static func outrun(_ peer: PeerIdentity, by known: Incarnation) -> PeerRefusal {
        PeerRefusal(
            .stale, "\(peer.node) has already run as \(known), but this process is \(peer.incarnation)", known: known)
    }

    /// A process takes the number of a node that runs on another data directory.
    static func twice(_ node: NodeID) -> PeerRefusal {
        PeerRefusal(.stale, "\(node) is already running on another data directory; each node needs a unique number")
    }

    /// A node that is refused so does not come back as it is.
    package var isFinal: Bool { [.notAdmitted, .retired, .wentBack].contains(code) }
    /// The refused node has to do something about it.
    var needsAction: Bool { isFinal || code == .older }

    /// What is left of it when nobody knows who says so: nothing to act on.
    var unauthenticated: PeerRefusal { PeerRefusal(needsAction ? .malformed : code, text) }

    func encode() -> Bytes {
        var writer = ByteWriter()
        writer.write(code.rawValue)
        let utf8 = Array(text.utf8.prefix(PeerRefusal.maximumText))
        writer.writeVarint(UInt64(utf8.count))
        writer.write(utf8)
        if let known { writer.write(known.rawValue) }
        return writer.take()
    }

    init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            guard let code = PeerRefusalCode(rawValue: try reader.read()) else { throw .invalid("refusal code") }
            var refusal = PeerRefusal(code, try reader.readString(limit: PeerRefusal.maximumText))
            if !reader.isAtEnd { refusal.known = Incarnation(try reader.read()) }
            return refusal
        }
    }
}

extension PeerRefusal: CustomStringConvertible {
    package var description: String { "\(code): \(text)" }
}

/// The announced end of an established connection. The codes are part of the protocol.
package enum PeerCloseReason: UInt8, Hashable, Sendable {
    /// The sender's process stops.
    case stopping = 1
    /// The sender lives on, but not this connection: replaced, silent too long, too much waiting, or not understood.
    case closing = 2

    func encode() -> Bytes { Bytes([rawValue]) }

    init(decoding bytes: Bytes) throws(DecodingFailure) {
        guard bytes.count >= 1 else { throw .truncated }
        guard let value = PeerCloseReason(rawValue: bytes[0]) else { throw .invalid("farewell") }
        self = value
    }
}
