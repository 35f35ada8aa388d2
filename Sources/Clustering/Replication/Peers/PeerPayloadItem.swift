package import Primitives
package import Raft

/// One message of a peer payload, for the simulation to inspect.
package struct PeerPayloadItem: Sendable {
    package var kind: PeerMessageKind
    package var group: GroupID
    package var content: Bytes
    /// The message including its header, which is a valid payload by itself.
    package var payload: Bytes

    /// The content decoded as a Raft message; nil if decoding fails.
    package var raftMessage: RaftMessage? {
        content.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            return try? RaftMessage(decoding: &reader)
        }
    }

    /// Returns the messages of a payload in order, stopping at the first malformed one.
    package static func items(of payload: Bytes) -> [PeerPayloadItem] {
        var items: [PeerPayloadItem] = []
        var reader = PeerPayloadReader(payload)
        var start = 0
        while let message = try? reader.next() {
            let end = start + PeerPayloadReader.headLength + message.content.count
            items.append(
                PeerPayloadItem(
                    kind: message.kind, group: message.group, content: message.content, payload: payload[start..<end]))
            start = end
        }
        return items
    }
}
