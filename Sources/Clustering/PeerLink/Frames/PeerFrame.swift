package import Primitives

package enum PeerFrameKind: UInt8, Sendable {
    /// The sender's identity and nonce: the first frame in each direction.
    case hello = 1
    /// An HMAC that proves that the sender knows the cluster's secret.
    case proof = 2
    /// The last frame of the handshake, which carries the sender's view of the cluster.
    case welcome = 3
    /// Rejects a connection during the handshake, with the reason.
    case refusal = 4
    /// Announces the orderly close of an established connection, with the reason.
    case farewell = 5
    /// An application message, or a chunk of one.
    case message = 6
    /// A `Heartbeat`, or an empty ping on a data connection.
    case heartbeat = 7
}

/// A framing error in the bytes from a peer. The connection is closed, because nothing after the error can be trusted.
package enum PeerFrameFailure: Error, Hashable, Sendable {
    /// A payload longer than allowed at this point of the connection.
    case tooLong(length: Int, limit: Int)
    case checksum
    case unknownKind(UInt8)
    /// Reserved bits of the frame header are set.
    case reserved
    case messageTooLong(limit: Int)
    /// A message's chunks are out of sequence or do not add up to the announced length.
    case chunks
    /// This kind of frame is not allowed in the connection's current state.
    case unexpected(PeerFrameKind)
    /// A frame whose authentication code is missing or wrong, or whose counter does not rise.
    case notAuthentic
    case payload(DecodingFailure)
}

/// One unit on a peer connection: a header of 12 bytes and a payload.
///
/// The header is, little-endian, the payload's length (u32), a CRC-32C (u32) over everything but itself, the kind (u8),
/// flags (u8) and 16 zero bits. Flags: bit 0, more chunks of this message follow; bit 1, from protocol 2 on, this is
/// the first of them, and its payload begins with the whole message's length (u32).
package struct PeerFrame: Sendable {
    package static let headerSize = 12
    /// The longest payload on an established connection: 4 MiB.
    package static let maximumPayload = 4 << 20
    package static let maximumUnauthenticatedPayload = 4 << 10
    package static let maximumWelcomePayload = 64 << 10
    /// The largest message that is sent in one frame. A usual batch of small messages stays below this size.
    package static let unchunkedMessageLimit = 2 << 20
    package static let chunkSize = 256 << 10

    package var kind: PeerFrameKind
    /// Whether the message continues in the next frame.
    package var isContinued: Bool
    package var hasMessageLength: Bool
    /// At most `maximumPayload` bytes.
    package var payload: Bytes

    package init(kind: PeerFrameKind, isContinued: Bool = false, hasMessageLength: Bool = false, payload: Bytes) {
        self.kind = kind
        self.isContinued = isContinued
        self.hasMessageLength = hasMessageLength
        self.payload = payload
    }

    /// Fills in the header at the start of `frame`. The payload must already follow the space for the header.
    package static func seal(
        _ frame: UnsafeMutableRawBufferPointer, kind: PeerFrameKind, isContinued: Bool = false,
        hasMessageLength: Bool = false
    ) {
        precondition(frame.count >= headerSize && frame.count - headerSize <= maximumPayload)
        frame.storeBytes(of: UInt32(frame.count - headerSize).littleEndian, toByteOffset: 0, as: UInt32.self)
        frame.storeBytes(of: kind.rawValue, toByteOffset: 8, as: UInt8.self)
        frame.storeBytes(of: (isContinued ? 1 : 0) | (hasMessageLength ? 2 : 0), toByteOffset: 9, as: UInt8.self)
        frame.storeBytes(of: 0, toByteOffset: 10, as: UInt16.self)
        let bytes = UnsafeRawBufferPointer(frame)
        let length = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[0..<4]))
        let checksum = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[8...]), seed: length)
        frame.storeBytes(of: checksum.littleEndian, toByteOffset: 4, as: UInt32.self)
    }

    /// Appends the frame's header, including the checksum, and its payload.
    package func encode(into writer: inout ByteWriter) {
        let size = PeerFrame.headerSize + payload.count
        writer.append(maximum: size) { destination in
            let frame = UnsafeMutableRawBufferPointer(start: destination, count: size)
            payload.withUnsafeBytes {
                UnsafeMutableRawBufferPointer(rebasing: frame[PeerFrame.headerSize...]).copyMemory(from: $0)
            }
            PeerFrame.seal(frame, kind: kind, isContinued: isContinued, hasMessageLength: hasMessageLength)
            return size
        }
    }
}
