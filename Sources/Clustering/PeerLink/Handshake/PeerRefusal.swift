package import Primitives

/// Why a connection was not established. The codes are part of the protocol.
package enum PeerRefusalCode: UInt8, Hashable, Sendable {
    case malformed = 1
    /// The two sides have no protocol version in common, or one lacks features that the other requires.
    case version = 2
    /// The two sides belong to different clusters.
    case cluster = 3
    /// The connection has reached a different node than the dialler intended.
    case misdirected = 4
    /// The other side is not configured as a peer here.
    case unknownNode = 5
    /// Authentication failed: the secrets differ, or the handshake was replayed.
    case secret = 6
    /// A newer process of that node, or a newer connection from it, is known.
    case stale = 7
    /// The application rejected the node, for example because of its data directory's ID.
    case notAdmitted = 8
    /// There are too many unauthenticated connections.
    case busy = 9
    case timeout = 10
    /// The process is refused permanently: its data directory was replaced, or its release is too old for the cluster.
    case retired = 11
    /// The node's data directory was rolled back, so it has lost acknowledged writes.
    case wentBack = 12
    /// The node's data directory was rolled back, but there may be no majority without it. An operator must decide.
    case older = 13
}

/// The reason for refusing a peer connection: a code and a message for the log.
///
/// Later versions append fields; a decoder ignores what follows the ones it knows.
package struct PeerRefusal: Error, Hashable, Sendable {
    static let maximumText = 512

    package var code: PeerRefusalCode
    /// The explanation for the log. Only the first 512 bytes are sent.
    package var text: String
    /// The higher start counter already seen for the refused node, if that is the reason for the refusal.
    package var known: Incarnation?

    package init(_ code: PeerRefusalCode, _ text: String, known: Incarnation? = nil) {
        self.code = code
        self.text = text
        self.known = known
    }

    /// Refuses a process because its node has already been seen with a higher start counter.
    package static func staleIncarnation(_ peer: PeerIdentity, by known: Incarnation) -> PeerRefusal {
        PeerRefusal(
            .stale, "\(peer.node) has already run as \(known), but this process is \(peer.incarnation)", known: known)
    }

    /// Refuses a process whose node number is in use by a running node with another data directory.
    package static func duplicateNode(_ node: NodeID) -> PeerRefusal {
        PeerRefusal(.stale, "\(node) is already running on another data directory; each node needs a unique number")
    }

    /// Whether the refusal is permanent, so that reconnecting cannot help.
    package var isFinal: Bool { [.notAdmitted, .retired, .wentBack].contains(code) }
    /// Whether the refused node or its operator must act, instead of just retrying.
    var needsAction: Bool { isFinal || code == .older }

    /// This refusal without the parts that would make the node act, for use when the sender is not authenticated.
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
    /// The sender keeps running, but closes this connection: it was replaced, silent, overloaded or invalid.
    case closing = 2

    func encode() -> Bytes { Bytes([rawValue]) }

    init(decoding bytes: Bytes) throws(DecodingFailure) {
        guard bytes.count >= 1 else { throw .truncated }
        guard let value = PeerCloseReason(rawValue: bytes[0]) else { throw .invalid("farewell") }
        self = value
    }
}
