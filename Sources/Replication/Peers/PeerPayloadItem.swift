package import Primitives
package import Raft

/// One message of a peer payload, for a network that looks into what it carries.
package struct PeerPayloadItem: Sendable {
    package var kind: PeerMessageKind
    package var group: GroupID
    package var content: Bytes
    /// The message with its head: a payload of its own.
    package var payload: Bytes

    /// What one core says to another; nil when it cannot be read.
    package var raftMessage: RaftMessage? {
        content.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            return try? RaftMessage(decoding: &reader)
        }
    }

    /// The messages of a payload, in order; those behind a malformed one are left out.
    package static func items(of payload: Bytes) -> [PeerPayloadItem] {
        var items: [PeerPayloadItem] = []
        var reader = PeerPayloadReader(payload)
        var start = 0
        while let message = try? reader.next() {
            let end = start + PeerPayloadItem.headLength + message.content.count
            items.append(
                PeerPayloadItem(
                    kind: message.kind, group: message.group, content: message.content, payload: payload[start..<end]))
            start = end
        }
        return items
    }

    private static let headLength = 13
}
