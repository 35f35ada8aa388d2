package import Primitives

/// Proves that frames come from the peer that passed the handshake, on this connection and in this order.
///
/// A signed frame's payload ends with a counter (u64, little-endian) and an HMAC-SHA256 over the frame's kind, its
/// flags, the original payload and the counter. Each direction of each connection has its own key, so a frame cannot be
/// reflected or moved to another connection. The counter must rise, so it cannot be replayed. It may skip numbers,
/// because a heartbeat is dropped when its socket is full.
///
/// A direction without a key passes frames through unchanged. That is the case before the sender's proof, and with
/// peers that speak a protocol older than 3.
package struct FrameAuthenticator: Sendable {
    private static let counterSize = 8
    /// The bytes that signing adds to a payload.
    static let overhead = counterSize + PeerSecret.codeLength

    var sendingKey: PeerSecret?
    var receivingKey: PeerSecret?
    private var lastSent: UInt64 = 0
    private var lastReceived: UInt64 = 0

    package init() {}

    package mutating func encode(_ frame: PeerFrame, into writer: inout ByteWriter) {
        guard let sendingKey else { return frame.encode(into: &writer) }
        lastSent += 1
        var payload = ByteWriter(capacity: frame.payload.count + FrameAuthenticator.overhead)
        payload.write(frame.payload)
        payload.write(lastSent)
        payload.write(sendingKey.authenticationCode(of: FrameAuthenticator.hmacInput(frame, counter: lastSent)))
        var signed = frame
        signed.payload = payload.take()
        signed.encode(into: &writer)
    }

    /// Verifies a received frame and strips its counter and HMAC. Returns nil if the frame is not authentic.
    package mutating func verify(_ signed: PeerFrame) -> PeerFrame? {
        guard let receivingKey else { return signed }
        let length = signed.payload.count - FrameAuthenticator.overhead
        guard length >= 0 else { return nil }
        var frame = signed
        frame.payload = signed.payload[0..<length]
        let counter = signed.payload.withUnsafeBytes {
            UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: length, as: UInt64.self))
        }
        let code = signed.payload[length + FrameAuthenticator.counterSize..<signed.payload.count]
        guard counter > lastReceived,
            receivingKey.authenticates(FrameAuthenticator.hmacInput(frame, counter: counter), code: code)
        else { return nil }
        lastReceived = counter
        return frame
    }

    private static func hmacInput(_ frame: PeerFrame, counter: UInt64) -> Bytes {
        var writer = ByteWriter(capacity: frame.payload.count + 2 + counterSize)
        writer.write(frame.kind.rawValue)
        writer.write(UInt8((frame.isContinued ? 1 : 0) | (frame.hasMessageLength ? 2 : 0)))
        writer.write(frame.payload)
        writer.write(counter)
        return writer.take()
    }
}
