package import Primitives

/// Queues a message that is too large for one frame, and all messages sent after it, and splits them into frames.
///
/// Messages are not copied, and are sent strictly in order: a gap would force Raft appends, queue commands and queue
/// events to be sent again.
package struct PeerBacklog {
    /// The payload and flags of one outgoing frame.
    package struct Chunk {
        package var parts: [Bytes]
        package var count: Int
        package var isContinued: Bool
        /// The length of the whole message, if this frame is its first chunk and must announce it.
        package var total: Int?
    }

    fileprivate struct Message {
        var parts: [Bytes]
        var count: Int
        /// The bytes of the message that have already been put into frames.
        var sent = 0
        /// The buffer in `parts`, and the offset in it, at which the next chunk starts.
        var part = 0
        var offset = 0
    }

    private var messages = Ring<Message>()
    /// The queued bytes that have not been put into frames yet.
    package private(set) var byteCount = 0
    private var largestCount = 0

    package init() {}

    package var isEmpty: Bool { messages.isEmpty }

    /// The size of the largest message since the queue was last empty.
    var largestMessage: Int { isEmpty ? 0 : largestCount }

    package mutating func append(_ payload: Bytes, _ parts: [Bytes], count: Int) {
        largestCount = max(largestMessage, count)
        messages.append(Message(parts: [payload] + parts, count: count))
        byteCount += count
    }

    /// Removes and returns the payload of the next frame: a whole message, or a chunk of a large one.
    /// A message's first chunk carries the length of the whole message.
    package mutating func next() -> Chunk? {
        invariant(!messages.isEmpty || byteCount == 0, "the byte count covers exactly the queued messages")
        guard var message = messages.popFirst() else { return nil }
        if message.count <= PeerFrame.unchunkedMessageLimit {
            byteCount -= message.count
            return Chunk(parts: message.parts, count: message.count, isContinued: false, total: nil)
        }
        let count = min(PeerFrame.chunkSize, message.count - message.sent)
        let total = message.sent == 0 ? message.count : nil
        let parts = message.take(count)
        byteCount -= count
        precondition(byteCount >= message.count - message.sent, "backlog bytes miscounted")
        let isContinued = message.sent < message.count
        if isContinued { messages.prepend(message) }
        return Chunk(parts: parts, count: count, isContinued: isContinued, total: total)
    }
}

extension PeerBacklog.Message {
    mutating func take(_ count: Int) -> [Bytes] {
        var chunkParts: [Bytes] = []
        var remainingBytes = count
        while remainingBytes > 0 {
            let step = min(remainingBytes, parts[part].count - offset)
            if step > 0 { chunkParts.append(parts[part][offset..<offset + step]) }
            remainingBytes -= step
            offset += step
            if offset == parts[part].count && part + 1 < parts.count {
                // Release each buffer as soon as it has been consumed.
                parts[part] = Bytes()
                part += 1
                offset = 0
            }
        }
        sent += count
        return chunkParts
    }
}
