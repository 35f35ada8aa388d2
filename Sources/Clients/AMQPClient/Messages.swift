import Primitives
import Synchronization

/// A consumer's messages in order, for one task to read. As many wait in here as the prefetch allows.
///
/// It ends when the consumer is cancelled or its channel is closed by this side, and throws at any other end. The
/// consumer is cancelled with the reading task, or when the sequence is dropped. Messages that were not read by then
/// are requeued with `basic.nack`. Warren counts that towards a queue's delivery limit, so a program that stops
/// early again and again should use a small prefetch count.
public struct Messages: AsyncSequence, Sendable {
    let stream: AsyncStream<Result<Message, ClientError>>
    let unread: UnreadMessages

    /// Reads them.
    public struct AsyncIterator: AsyncIteratorProtocol {
        var base: AsyncStream<Result<Message, ClientError>>.Iterator
        let unread: UnreadMessages

        /// Waits for the next message; nil at the end.
        ///
        /// - Throws: `consumerCancelled`, or what ended the channel.
        public mutating func next() async throws(ClientError) -> Message? {
            guard let message = try await base.next()?.get(), unread.handOut() else { return nil }
            return message
        }
    }

    /// Goes on behind what was read before.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(base: stream.makeAsyncIterator(), unread: unread) }
}

/// The delivery tags of messages that the program has not seen, and therefore cannot acknowledge or return.
final class UnreadMessages: Sendable {
    private let state = Mutex((tags: Ring<UInt64>(), isAbandoned: false))

    func add(_ tag: UInt64) { state.withLock { $0.tags.append(tag) } }

    /// Notes that the oldest message is read. Returns false if it has been requeued instead.
    func handOut() -> Bool {
        state.withLock { state in
            state.tags.popFirst()
            return !state.isAbandoned
        }
    }

    /// Ends the reading, and returns the tags of what was not read.
    func abandon() -> [UInt64] {
        state.withLock { state in
            defer { state = (Ring(), true) }
            return Array(state.tags)
        }
    }
}
