import AMQP
package import Messages
package import Primitives
package import QuorumQueue

/// What fits into one frame. A body is cut into frames, a header table cannot be: one that a publisher with a large
/// `frame_max` has filled, or that has grown since, may be too large for a reader who agreed on less.
package enum ContentRoom {
    /// Headers that the broker sets, in the order in which a message can do without them.
    private static let ownHeaders: [StaticString] = [
        "x-acquired-count", "x-delivery-count", "x-death", "x-first-death-exchange", "x-first-death-queue",
        "x-first-death-reason", "x-last-death-exchange", "x-last-death-queue", "x-last-death-reason", "x-trace",
        "x-opt-amqp-sections",
    ]

    /// Flags and list without as many of the broker's headers as it takes.
    ///
    /// - Returns: nil when what the publisher has sent is too large already.
    package static func shorten(_ properties: UnsafeRawBufferPointer, to room: Int) -> Bytes? {
        guard let scan = try? PropertyScan(properties) else { return nil }
        var sizes = [Int](repeating: 0, count: ownHeaders.count)
        try? scan.forEachHeader(in: properties) { name, value in
            let place = ownHeaders.firstIndex { name.elementsEqual($0.bytes) }
            if let place { sizes[place] += 1 + name.count + value.byteCount }
        }
        var excess = properties.count - room
        var dropped = 0
        while excess > 0 && dropped < sizes.count {
            excess -= sizes[dropped]
            dropped += 1
        }
        guard excess <= 0 else { return nil }
        var writer = ByteWriter(capacity: room)
        scan.write(properties, removingHeaders: ownHeaders.prefix(dropped), into: &writer)
        return writer.take()
    }
}

extension MessageView {
    /// The properties for a reader, with `x-acquired-count` and `x-delivery-count`, as RabbitMQ's quorum queues add
    /// them to messages that came back, and that failed.
    ///
    /// - Returns: nil when the reader has no room for them.
    package func properties(_ history: MessageHistory, room: Int) -> Bytes? {
        if history.acquiredCount > 0, let scan = try? PropertyScan(properties) {
            var headers: [(name: StaticString, value: Int64)] = [("x-acquired-count", Int64(history.acquiredCount))]
            if history.deliveryCount > 0 { headers.append(("x-delivery-count", Int64(history.deliveryCount))) }
            var writer = ByteWriter(capacity: properties.count + 64)
            scan.write(properties, settingHeaders: headers, into: &writer)
            if writer.count <= room { return writer.take() }
        }
        return properties.count <= room ? Bytes(copying: properties) : ContentRoom.shorten(properties, to: room)
    }
}
