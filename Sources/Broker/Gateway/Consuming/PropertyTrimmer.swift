import AMQP
package import Messages
package import Primitives
package import QuorumQueue

/// Fits message properties into one frame. Unlike a body, headers cannot be split across frames. They may exceed a
/// consumer's frame size if the publisher negotiated a larger `frame_max`, or if the broker has added headers.
package enum PropertyTrimmer {
    /// The headers that the broker sets, in the order in which they are dropped.
    private static let brokerHeaders: [StaticString] = [
        "x-acquired-count", "x-delivery-count", "x-death", "x-first-death-exchange", "x-first-death-queue",
        "x-first-death-reason", "x-last-death-exchange", "x-last-death-queue", "x-last-death-reason", "x-trace",
        "x-opt-amqp-sections",
    ]

    /// Returns the property flags and list, with enough of the broker's headers removed to fit into `maxSize` bytes.
    ///
    /// - Returns: nil if the properties are malformed, or too large even without those headers.
    package static func shorten(_ properties: UnsafeRawBufferPointer, to maxSize: Int) -> Bytes? {
        guard let scan = try? PropertyScan(properties) else { return nil }
        var sizes = [Int](repeating: 0, count: brokerHeaders.count)
        try? scan.forEachHeader(in: properties) { name, value in
            let index = brokerHeaders.firstIndex { name.elementsEqual($0.bytes) }
            if let index { sizes[index] += 1 + name.count + value.byteCount }
        }
        var excess = properties.count - maxSize
        var droppedCount = 0
        while excess > 0 && droppedCount < sizes.count {
            excess -= sizes[droppedCount]
            droppedCount += 1
        }
        guard excess <= 0 else { return nil }
        var writer = ByteWriter(capacity: maxSize)
        scan.write(properties, removingHeaders: brokerHeaders.prefix(droppedCount), into: &writer)
        return writer.take()
    }
}

extension MessageView {
    /// The delivery count headers to set. For a dead letter, they continue from the counts of its earlier queues.
    package func countHeaders(_ deliveryRecord: DeliveryRecord, adding last: Int64 = 0) -> [(
        name: StaticString, value: Int64
    )] {
        let counts: [(name: StaticString, inThisQueue: Int64)] = [
            ("x-acquired-count", Int64(deliveryRecord.acquiredCount) + last),
            ("x-delivery-count", Int64(deliveryRecord.deliveryCount) + last),
        ]
        return counts.filter { $0.inThisQueue > 0 }.map { name, inThisQueue in
            let inEarlierQueues = deaths > 0 ? header(name)?.decoded?.integer ?? 0 : 0
            return (name, inThisQueue + Int64(UInt32(clamping: inEarlierQueues)))
        }
    }

    /// Returns the properties for a consumer. Like RabbitMQ's quorum queues, it adds `x-acquired-count` after a requeue
    /// and `x-delivery-count` after a failed delivery. The counts are omitted if they do not fit.
    ///
    /// - Returns: nil if the properties cannot be shortened to `maxSize` bytes.
    package func properties(_ deliveryRecord: DeliveryRecord, maxSize: Int) -> Bytes? {
        if deliveryRecord.acquiredCount > 0, let scan = try? PropertyScan(properties) {
            var writer = ByteWriter(capacity: properties.count + 64)
            scan.write(properties, settingHeaders: countHeaders(deliveryRecord), into: &writer)
            if writer.count <= maxSize { return writer.take() }
        }
        return properties.count <= maxSize
            ? Bytes(copying: properties) : PropertyTrimmer.shorten(properties, to: maxSize)
    }
}
