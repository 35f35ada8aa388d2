import Primitives
import Synchronization

/// A consumer's messages in order, for one task to read. It buffers as many messages as the prefetch allows.
///
/// The sequence ends when the client cancels the consumer or closes its channel, and throws at any other end. The
/// consumer is cancelled with the reading task, or when the sequence is dropped. Unread messages are then requeued with
/// `basic.nack`. Warren counts that towards a queue's delivery limit, so a program that often stops early should use a
/// small prefetch count.
public struct Messages: AsyncSequence, Sendable {
    let stream: AsyncStream<Result<Message, ClientError>>
    let unread: UnreadMessages

    /// An iterator over the consumer's messages.
    public struct AsyncIterator: AsyncIteratorProtocol {
        var base: AsyncStream<Result<Message, ClientError>>.Iterator
        let unread: UnreadMessages

        /// Waits for the next message; nil at the end.
        ///
        /// - Throws: `consumerCancelled`, or the error that ended the channel.
        public mutating func next() async throws(ClientError) -> Message? {
            guard let message = try await base.next()?.get(), unread.markOldestRead() else { return nil }
            return message
        }
    }

    /// Returns an iterator that continues after the messages already read.
    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(base: stream.makeAsyncIterator(), unread: unread) }
}

/// The delivery tags of messages that the program has not seen, and therefore cannot acknowledge or return.
final class UnreadMessages: Sendable {
    private let state = Mutex((tags: Ring<UInt64>(), isAbandoned: false))

    func add(_ tag: UInt64) { state.withLock { $0.tags.append(tag) } }

    /// Notes that the oldest message is read. Returns false if it has been requeued instead.
    func markOldestRead() -> Bool {
        state.withLock { state in
            state.tags.popFirst()
            return !state.isAbandoned
        }
    }

    /// Stops handing out messages, and returns the tags of the unread ones.
    func abandon() -> [UInt64] {
        state.withLock { state in
            defer { state = (Ring(), true) }
            return Array(state.tags)
        }
    }
}
