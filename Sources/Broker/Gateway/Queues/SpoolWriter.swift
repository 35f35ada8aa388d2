import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Copies the unanswered messages for a node-local queue on a silent node into the metadata, so that they can be
/// confirmed: the queue then gets them even if this node crashes. The queue client still delivers them as usual, after
/// which the spool is removed.
final class SpoolWriter {
    private unowned let handle: QueueHandle
    private let id: SpoolID
    private var length = 0
    /// The queue client's first batch that is not in the spool, or on its way there.
    private var nextBatch: UInt64 = 0
    private var isWriting = false
    /// Set if the metadata has refused a piece. Later messages wait for the queue's own answer.
    private var isRefused = false
    private var waiting: [SessionID: (_ through: UInt64) -> Void] = [:]
    /// The sessions whose messages were confirmed from the spool, and whether their users have closed them.
    private var confirmed: [SessionID: Bool] = [:]
    private var hasLostSession = false

    init(_ handle: QueueHandle) {
        self.handle = handle
        let broker = handle.broker
        id = SpoolID(
            queue: handle.group, writer: broker.gateway.node, incarnation: broker.node.incarnation,
            loop: broker.gateway.loop, number: broker.nextNumber())
    }

    /// Calls `confirm` with the number of a session's last command that is in the spool. Only the latest call for a
    /// session is answered.
    func whenSpooled(_ session: SessionID, _ confirm: @escaping (_ through: UInt64) -> Void) {
        guard !isRefused else { return }
        waiting[session] = confirm
        guard !isWriting else { return }
        isWriting = true
        // The caller may be in the middle of commands that have to share a batch.
        handle.broker.node.schedule(after: .zero) { [self, handle] in withExtendedLifetime(handle) { beginRound() } }
    }

    private func beginRound() {
        let round = waiting.sorted { $0.key < $1.key }.compactMap { session, confirm in
            handle.client.lastUnanswered(session).map { (session: session, last: $0, confirm: confirm) }
        }
        waiting = [:]
        guard !round.isEmpty else { return isWriting = false }
        let bytes = SpooledBatches.encode(handle.client.unansweredBatches(from: nextBatch))
        nextBatch = handle.client.openBatch
        handle.markDirty()
        write(bytes) { [self] in
            for (session, last, confirm) in round where handle.isOpen(session) {
                confirmed[session] = false
                confirm(last)
            }
            beginRound()
        }
    }

    private func write(_ bytes: Bytes, then done: @escaping () -> Void) {
        guard !bytes.isEmpty else { return done() }
        let piece = bytes[0..<min(bytes.count, Spools.pieceLimit)]
        handle.broker.node.propose(.appendToSpool(id, offset: UInt32(length), piece)) { [self, handle] result in
            switch result {
            case .success(.done):
                length += piece.count
                write(bytes[piece.count..<bytes.count], then: done)
            case .failure where !isAnswered:
                handle.broker.node.schedule(after: .milliseconds(100)) { [self] in
                    withExtendedLifetime(handle) { write(bytes, then: done) }
                }
            case .success, .failure: (isRefused, isWriting, waiting) = (true, false, [:])
            }
            handle.reviewOwner()
        }
    }

    private var isAnswered: Bool {
        handle.client.isGone || nextBatch == 0 || handle.client.isAnswered(batch: nextBatch - 1)
    }

    /// Returns whether a session must stay open for now. The queue client could not tell a session that its own
    /// command has closed from one that the queue has closed without its messages.
    func defersClose(of session: SessionID) -> Bool {
        guard confirmed[session] != nil else { return false }
        confirmed[session] = true
        return true
    }

    func sessionLost(_ session: SessionID) {
        if confirmed.removeValue(forKey: session) != nil { hasLostSession = true }
    }

    /// Ends the spool once the queue has answered for all of it, and returns whether it did.
    func finish() -> Bool {
        guard !isWriting, isAnswered else { return false }
        for session in confirmed.filter(\.value).keys.sorted() { handle.client.leaveSession(session) }
        handle.markDirty()
        if nextBatch != 0 { handle.broker.cleanUp(.endSpool(id, isDelivered: !hasLostSession)) }
        return true
    }
}
