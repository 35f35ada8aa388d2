/// The management details of a stream consumer, in addition to its `ConsumerSnapshot`.
package struct StreamConsumerSnapshot: Sendable {
    package enum Activity: String, Sendable {
        case up
        case singleActive = "single_active"
        case waiting
    }

    package var nextOffset: UInt64
    /// The messages between that offset and the end of the stream.
    package var lag: UInt64
    package var consumed: UInt64 = 0
    package var activity = Activity.up
    /// The subscription's ID and its credit in chunks; nil unless it uses the stream protocol.
    package var subscription: (id: UInt8, credits: Int)?
    package var properties: [(name: String, value: String)] = []

    package init(nextOffset: UInt64, endOffset: UInt64) {
        self.nextOffset = nextOffset
        lag = endOffset - min(endOffset, nextOffset)
    }
}

package struct StreamPublisherSnapshot: Sendable {
    package var client: ClientIdentity
    package var id: UInt8
    package var stream: String
    /// Empty for a publisher without deduplication.
    package var reference: String
    package var published: UInt64 = 0
    package var confirmed: UInt64 = 0
    package var errored: UInt64 = 0

    package init(client: ClientIdentity, id: UInt8, stream: String, reference: String) {
        (self.client, self.id, self.stream, self.reference) = (client, id, stream, reference)
    }
}
