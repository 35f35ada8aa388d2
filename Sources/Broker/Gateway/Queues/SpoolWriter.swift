import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Writes a spool (hinted handoff): copies the unanswered messages for a node-local queue on an unreachable node into
/// the metadata. They can then be confirmed, because the queue gets them even if this node crashes. The queue client
/// still sends them as usual, and the spool is then removed.
final class SpoolWriter {
    /// Keeps one queue from using all spool space.
    private static let lengthLimit = Spools.byteLimit / 8 * 5
    /// An upper bound on how long a metadata proposal can stay in flight.
    private static let requestLifetime = Interval.seconds(60)

    private struct ConfirmedSession {
        var through: UInt64
        var isClosed = false
    }

    private unowned let handle: QueueHandle
    let id: SpoolID
    private var length = 0
    /// The queue client's first batch that is neither in the spool nor being written to it.
    private var nextBatch: UInt64 = 0
    private var isWriting = false
    /// Set if the metadata has no room. Later messages wait for the queue's own answer.
    private var isFull = false
    private var pendingConfirms: [SessionID: (_ through: UInt64) -> Void] = [:]
    /// The commands that the current round will confirm, and the spool's length after that round.
    private var roundConfirms: [(session: SessionID, last: UInt64, confirm: (_ through: UInt64) -> Void)] = []
    private var lengthAfterRound = 0
    private var confirmedSessions: [SessionID: ConfirmedSession] = [:]
    /// False if the queue has lost or refused a message that was confirmed from the spool.
    private var isDelivered = true
    /// Whether the proposal of the first chunk has timed out. It could then recreate the spool after its removal.
    private var mayReappear = false

    init(_ handle: QueueHandle) {
        self.handle = handle
        let gateway = handle.gateway
        id = SpoolID(
            queue: handle.group, writer: gateway.id.node, incarnation: gateway.node.incarnation,
            loop: gateway.id.loop, number: gateway.nextNumber())
    }

    /// Calls `confirm` with the number of a session's last command that is in the spool. Only the latest call for a
    /// session is answered.
    func whenSpooled(_ session: SessionID, _ confirm: @escaping (_ through: UInt64) -> Void) {
        guard !isFull else { return }
        pendingConfirms[session] = confirm
        guard !isWriting else { return }
        isWriting = true
        handle.gateway.queues.spools.addToNextRound(handle)
    }

    /// Returns the chunks of the messages that are not in the spool yet, and their offset in the spool.
    func beginRound() -> (chunks: [Bytes], offset: Int)? {
        invariant(isWriting && roundConfirms.isEmpty, "a writer is in one round at a time")
        roundConfirms = pendingConfirms.sorted { $0.key < $1.key }.compactMap { session, confirm in
            handle.client.lastUnanswered(session).map { (session: session, last: $0, confirm: confirm) }
        }
        pendingConfirms = [:]
        isWriting = !roundConfirms.isEmpty
        guard isWriting else { return nil }
        let batches = handle.client.unansweredBatches(from: nextBatch)
        let chunks = SpooledBatches.encode(batches, chunkLimit: Spools.chunkLimit)
        handle.markDirty()
        nextBatch = handle.client.openBatch
        lengthAfterRound = chunks.reduce(length) { $0 + $1.count }
        guard lengthAfterRound > SpoolWriter.lengthLimit else { return (chunks, length) }
        endRound()
        return nil
    }

    func noteTimeout() { if length == 0 { mayReappear = true } }

    /// Confirms the round's messages if the spool has all of them, and otherwise stops spooling.
    func endRound() {
        invariant(isWriting && !roundConfirms.isEmpty, "a round ends once, after it has begun")
        let finished = roundConfirms
        roundConfirms = []
        guard handle.gateway.node.topology.spools.length(of: id) == lengthAfterRound else {
            return (isFull, isWriting, pendingConfirms) = (true, false, [:])
        }
        length = lengthAfterRound
        for (session, last, confirm) in finished where handle.isOpen(session) {
            confirmedSessions[session] = ConfirmedSession(through: last)
            confirm(last)
        }
        isWriting = !pendingConfirms.isEmpty
        if isWriting { handle.gateway.queues.spools.addToNextRound(handle) }
    }

    /// Whether the queue has answered every batch that is in the spool or being written to it.
    var isAnswered: Bool { handle.client.isGone || nextBatch == 0 || handle.client.isAnswered(batch: nextBatch - 1) }

    /// Returns whether a session must stay open until the spool ends. Otherwise the queue client could not distinguish
    /// its own close from the queue ending the session without storing the messages.
    func defersClose(of session: SessionID) -> Bool {
        confirmedSessions[session]?.isClosed = true
        return confirmedSessions[session] != nil
    }

    func sessionLost(_ session: SessionID) {
        if confirmedSessions.removeValue(forKey: session) != nil { isDelivered = false }
    }

    /// A policy that was set while the node was unreachable can make the queue refuse a confirmed message.
    func rejected(_ sequence: UInt64, of session: SessionID) {
        if sequence <= confirmedSessions[session]?.through ?? 0 { isDelivered = false }
    }

    /// Removes the spool if the queue has answered all of its messages, and returns whether it did.
    func finish() -> Bool {
        guard !isWriting, isAnswered else { return false }
        invariant(pendingConfirms.isEmpty && roundConfirms.isEmpty, "no confirm waits for a spool that ends")
        for session in confirmedSessions.filter(\.value.isClosed).keys.sorted() { handle.client.leaveSession(session) }
        handle.markDirty()
        guard nextBatch != 0 else { return true }
        let (gateway, end) = (handle.gateway, TopologyCommand.endSpool(id, isDelivered: isDelivered))
        gateway.deleter.cleanUp(end)
        if mayReappear { gateway.node.schedule(after: SpoolWriter.requestLifetime) { gateway.deleter.cleanUp(end) } }
        return true
    }
}
