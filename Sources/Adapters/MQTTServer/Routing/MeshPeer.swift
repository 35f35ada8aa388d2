import Primitives

/// The two streams of records between this gateway and another.
///
/// A stream is a sequence of numbered batches, which the sender keeps until they are acknowledged. A lost peer link
/// therefore only pauses the stream. The stream to an unreachable gateway is *suspended* if it holds a QoS 1 or 2
/// message or too many bytes, and a new epoch later starts with the sender's whole state.
final class MeshPeer {
    struct Batch {
        let number: UInt64
        let records: Bytes
        /// The batch's acknowledgement confirms the barriers up to this number.
        var barrier: UInt64
        /// Whether it holds messages that must not be lost silently.
        let hasReliableMessages: Bool
    }

    /// Delays the acknowledgement of a batch until a store has applied this gateway's earlier commands.
    struct HeldAck {
        let batch: UInt64
        let store: MQTTStoreClient
        let sequence: UInt64
        let deadline: Instant
    }

    private static let batchSize = 128 << 10

    let gatewayID: GatewayID
    /// Whether publishers and barriers wait for the peer.
    var isReachable = true
    /// When the peer last acknowledged a batch, or was sent one while none was unacknowledged.
    var lastProgress: Instant
    var lastProbe = Instant.zero
    /// When a frame last arrived although its node counted as down, usually through a relay.
    var heardWhileDownAt: Instant?
    /// When the unreachable peer exceeds `MeshProcesses.giveUpTimeout`. Nil after that, and while it is reachable.
    var giveUpDeadline: Instant?
    var lease: MeshLease

    // MARK: The outgoing stream

    private(set) var sent = MeshHeader.Position()
    private var openBatch = ByteWriter()
    private var openHasReliableMessages = false
    private(set) var unacknowledged = Ring<Batch>()
    /// The number of `unacknowledged` batches that have been transmitted.
    var transmitted = 0
    private var closedBytes = 0
    private(set) var confirmedBarrier: UInt64 = 0
    private(set) var isSuspended = false
    /// Whether the suspended stream has dropped a message that must not be lost silently.
    private var hasMissed = false
    /// The last batch of this stream that reports missed messages, or 0.
    private var lastGapReport: UInt64 = 0

    // MARK: The incoming stream

    /// The last batch that has arrived in order.
    var received = MeshHeader.Position()
    /// The batches that have not been processed completely.
    var inbox = Ring<(number: UInt64, records: Bytes)>()
    var heldAcks = Ring<HeldAck>()
    /// Whether the peer's initial state has been processed.
    var isSynchronized = false
    var hasSubscribed = false
    /// The last position that was acknowledged to the peer.
    var acknowledged = MeshHeader.Position()
    /// The control frame to send at the next flush.
    var pendingControlFrame: MeshHeader.Kind?

    init(_ gatewayID: GatewayID, now: Instant) {
        self.gatewayID = gatewayID
        lastProgress = now
        lease = MeshLease(now: now)
    }

    var unacknowledgedBytes: Int { closedBytes + openBatch.count }
    var awaitsResponse: Bool { !unacknowledged.isEmpty || !isSynchronized || isSuspended }
    var hasReliableMessages: Bool { openHasReliableMessages || unacknowledged.contains { $0.hasReliableMessages } }
    /// Whether the peer has missed messages, and has not yet acknowledged the report of that gap.
    var hasUnreportedGap: Bool { hasMissed || lastGapReport >= unacknowledged.first?.number ?? sent.number + 1 }

    /// How far the incoming stream may be acknowledged.
    var processed: MeshHeader.Position {
        let unfinished = min(inbox.first?.number ?? .max, heldAcks.first?.batch ?? .max)
        return MeshHeader.Position(epoch: received.epoch, number: min(received.number, unfinished - 1))
    }

    /// Starts a stream. The caller adds its state next.
    func beginStream(epoch: UInt64, now: Instant) {
        sent = MeshHeader.Position(epoch: epoch)
        isSuspended = false
        lastProgress = now
        lastGapReport = 0
    }

    /// Appends `MeshRecord.stateBegins`. The caller adds its state, and `MeshRecord.stateEnds`.
    func beginState(reportingGap: Bool, now: Instant) {
        let reportsGap = hasMissed || reportingGap
        hasMissed = false
        if reportsGap { lastGapReport = sent.number + 1 }
        append(.stateBegins(hasMissed: reportsGap), isReliable: reportsGap, now: now)
    }

    func append(_ record: MeshRecord, isReliable: Bool = false, now: Instant) {
        guard !isSuspended else {
            hasMissed = hasMissed || isReliable
            return
        }
        record.encode(into: &openBatch)
        if isReliable { openHasReliableMessages = true }
        if openBatch.count >= MeshPeer.batchSize { closeBatch(now: now) }
    }

    /// Closes the open batch, and attaches the barrier to the last unacknowledged batch.
    func seal(barrier: UInt64, now: Instant) {
        // A suspended stream is empty because it drops its records. Only the next stream's state confirms a barrier.
        guard !isSuspended else { return }
        if !openBatch.isEmpty { closeBatch(now: now) }
        guard !unacknowledged.isEmpty else {
            confirmedBarrier = barrier
            return
        }
        unacknowledged[unacknowledged.count - 1].barrier = barrier
    }

    private func closeBatch(now: Instant) {
        precondition(!isSuspended, "a suspended stream takes a batch")
        precondition(!unacknowledged.isEmpty || closedBytes == 0, "acknowledged batches are still counted")
        if unacknowledged.isEmpty { lastProgress = now }
        sent.number += 1
        closedBytes += openBatch.count
        let records = openBatch.withUnsafeBytes { Bytes(copying: $0) }
        unacknowledged.append(
            Batch(number: sent.number, records: records, barrier: 0, hasReliableMessages: openHasReliableMessages))
        openHasReliableMessages = false
        if records.count > 2 * MeshPeer.batchSize { openBatch = ByteWriter() } else { openBatch.removeAll() }
    }

    func acknowledge(_ position: MeshHeader.Position, now: Instant) {
        guard position.epoch == sent.epoch else { return }
        precondition(transmitted <= unacknowledged.count, "more batches transmitted than kept")
        while let first = unacknowledged.first, first.number <= position.number {
            unacknowledged.popFirst()
            transmitted = max(0, transmitted - 1)
            closedBytes -= first.records.count
            confirmedBarrier = max(confirmedBarrier, first.barrier)
            lastProgress = now
        }
    }

    /// Drops all unacknowledged records.
    func suspend() {
        hasMissed = hasMissed || hasReliableMessages
        openBatch = ByteWriter()
        unacknowledged = Ring()
        closedBytes = 0
        transmitted = 0
        openHasReliableMessages = false
        isSuspended = true
    }
}
