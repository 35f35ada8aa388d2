import Primitives
import QueueClient
package import QuorumQueue
package import StreamLog
package import Topology

/// One channel's commands to one stream. They take effect once and in order, across failovers.
///
/// While the stream has too many unanswered commands, the channel's connection is not read.
package final class StreamSession: QueueSessionDelegate {
    package enum End: Sendable {
        case streamDeleted
        /// The stream's leader lost contact with this node for too long, or has too many sessions. The session's
        /// consumers have left their groups, and its unanswered commands may or may not have taken effect.
        case lost
    }

    /// Called when all commands up to a sequence number are on disk at a majority.
    package var onApplied: ((_ through: UInt64) -> Void)?
    /// Called before `onApplied` covers a `join` that was refused because the stream has too many group members.
    package var onRefused: ((_ sequence: UInt64) -> Void)?
    /// Called when the session ends other than by `close`. Only pending `whenCommitted` callbacks follow.
    package var onEnd: ((End) -> Void)?

    /// Whether the connection is read although the stream is congested. The owner sends no messages meanwhile.
    package private(set) var ignoresBackPressure = false

    let id: SessionID
    private let handle: QueueHandle
    private let channel: GatewayChannel
    private var isOpen = true
    private var commitWaiters = Ring<(sequence: UInt64, done: () -> Void)>()
    /// The pending request of each watch.
    private var watches: [UInt64: UInt64] = [:]

    fileprivate init(_ handle: QueueHandle, _ id: SessionID, channel: GatewayChannel) {
        self.handle = handle
        self.id = id
        self.channel = channel
    }

    /// Appends a batch that is not empty, and returns its sequence number; 0 if the session has ended.
    package func append(_ batch: borrowing StreamBatch) -> UInt64 {
        let sequence = handle.client.publish(id, length: batch.encodedLength) { batch.encode(into: $0) }
        handle.updateUnansweredBytes()
        didSend()
        return sequence
    }

    /// Sends a command, and returns its sequence number; 0 if the session has ended. Names in the command have at most
    /// `StreamCommand.nameLimit` bytes.
    @discardableResult
    package func perform(_ command: StreamCommand) -> UInt64 {
        defer { didSend() }
        return handle.client.perform(id, command)
    }

    private func didSend() {
        guard isOpen else { return }
        handle.markDirty()
        guard handle.client.isBlocked, !ignoresBackPressure else { return }
        channel.publisher.congestion.block(on: handle, size: 0)
        channel.connection.wake()
    }

    package var holdsReading: Bool { channel.publisher.congestion.isBlocked(on: handle) }

    /// Resumes reading the connection, until the stream makes progress again.
    package func suspendBackPressure() {
        ignoresBackPressure = true
        channel.publisher.congestion.stopWaiting(for: handle)
    }

    /// Calls `done` when the commands so far are committed, or the stream has ended the session.
    package func whenCommitted(_ done: @escaping () -> Void) {
        guard isOpen, let sequence = handle.client.lastUnanswered(id) else { return done() }
        commitWaiters.append((sequence, done))
    }

    // MARK: Consumer groups

    package func member(_ consumer: UInt64) -> StreamMember {
        StreamMember(session: StreamSessionID(id), consumer: consumer)
    }

    /// Reports the status of a group, and then its changes, with increasing versions. Changes in quick succession may
    /// be reported as one.
    ///
    /// - Returns: a number for `unwatch`.
    package func watch(group: String, _ onChange: @escaping (StreamGroupStatus) -> Void) -> UInt64 {
        let watch = channel.gateway.nextNumber()
        if isOpen { poll(watch, group, after: 0, onChange) }
        return watch
    }

    package func unwatch(_ watch: UInt64) {
        if let request = watches.removeValue(forKey: watch) { channel.gateway.streams.cancel(request) }
    }

    private func poll(
        _ watch: UInt64, _ group: String, after: UInt64, _ onChange: @escaping (StreamGroupStatus) -> Void
    ) {
        watches[watch] = channel.gateway.streams.ask(.watch(group: group, after: after), of: handle.group) { [self] in
            guard case .success(.group(let status)) = $0 else {
                watches[watch] = nil
                return
            }
            poll(watch, group, after: status?.version ?? after, onChange)
            if let status { onChange(status) }
        }
    }

    // MARK: Events

    package func applied(through: UInt64) {
        ignoresBackPressure = false
        onApplied?(through)
        while let first = commitWaiters.first, first.sequence <= through {
            commitWaiters.popFirst()
            first.done()
        }
    }

    package func outcome(_ outcome: Outcome, of sequence: UInt64) { onRefused?(sequence) }

    package func ended(_ end: SessionEnd) {
        let notify = onEnd
        let waiters = commitWaiters
        forget()
        if case .queueGone = end { notify?(.streamDeleted) } else { notify?(.lost) }
        for waiter in waiters { waiter.done() }
    }

    /// Ends the session after its commands, which removes its consumers from their groups. Only the callbacks of
    /// `whenCommitted` follow, unless the channel has ended.
    package func close() {
        let waiters = commitWaiters
        forget()
        handle.close(id)
        guard !channel.hasEnded else { return }
        for waiter in waiters { channel.gateway.node.schedule(after: .zero, waiter.done) }
    }

    private func forget() {
        for watch in watches.keys { unwatch(watch) }
        isOpen = false
        commitWaiters = Ring()
        onApplied = nil
        onRefused = nil
        onEnd = nil
        if channel.streamSessions[handle.group] === self { channel.streamSessions[handle.group] = nil }
    }
}

extension GatewayChannel {
    /// Returns the channel's session with an existing stream, and opens it on first use. It closes with the channel.
    package func streamSession(for stream: QueueRecord) -> StreamSession {
        if let existing = streamSessions[stream.group] { return existing }
        let handle = gateway.queues.handle(for: stream.group)
        let session = handle.open { StreamSession(handle, $0, channel: self) }
        streamSessions[stream.group] = session
        return session
    }
}
