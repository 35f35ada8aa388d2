/// A consumer's messages in order, for one task to read. As many wait in here as the prefetch allows.
///
/// It ends when the consumer is cancelled or its channel is closed by this side, and throws at any other end. The
/// consumer is cancelled with the reading task, or when the sequence is dropped.
public struct Messages: AsyncSequence, Sendable {
    let stream: AsyncStream<Result<Message, ClientError>>

    /// Reads them.
    public struct AsyncIterator: AsyncIteratorProtocol {
        var base: AsyncStream<Result<Message, ClientError>>.Iterator

        /// Waits for the next message; nil at the end.
        ///
        /// - Throws: `consumerCancelled`, or what ended the channel.
        public mutating func next() async throws(ClientError) -> Message? { try await base.next()?.get() }
    }

    /// Goes on behind what was read before.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(base: stream.makeAsyncIterator()) }
}
