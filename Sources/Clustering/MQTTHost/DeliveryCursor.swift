import MQTTStore
import Primitives

/// The leader's position in a connected session's queue, and its flow-control window. A delivery is *unfinished* until
/// the session's queue no longer holds it.
final class DeliveryCursor {
    /// The limit on the bytes of a session's unfinished deliveries.
    private static let maximumWindow = 2 << 20
    /// The limit while the session's gateway is full. It grows with the bytes that the session has recently finished.
    private static let minimumWindow = 64 << 10
    private static let halfLife = Interval.milliseconds(250)

    let session: UInt64
    let connection: UInt64
    unowned let attachment: GatewayAttachment
    var next: UInt64 = 0
    /// Whether the cursor is in `GatewayAttachment.ready`, or is waiting for a log entry to be read.
    var isScheduled = false
    var hasEnded = false
    /// The sizes of the deliveries just below `next`; 0 for those that are finished.
    private var sizes = Ring<UInt32>()
    private var unfinishedByteCount = 0
    /// The IDs of the large messages that the gateway caches (`GatewayMessageCache`), by delivery number.
    private var cachedMessageIDs: [UInt64: UInt64] = [:]
    /// A decaying sum of the bytes of recently finished deliveries.
    private var progressBytes = 0
    private var progressSince = Instant.zero

    init(session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        self.session = session
        self.connection = connection
        self.attachment = attachment
    }

    /// Whether more may be sent. Sessions that do not read can fill a gateway, but must not slow down those that do.
    var hasCapacity: Bool {
        unfinishedByteCount < DeliveryCursor.maximumWindow
            && (!attachment.isFull || unfinishedByteCount < max(DeliveryCursor.minimumWindow, progressBytes))
    }

    /// - Parameter message: nil for a delivery that carries no message.
    func noteSent(_ message: StoredMessage?, isCachedByGateway: Bool = false) {
        let size = message?.length ?? 0
        if isCachedByGateway, let message {
            cachedMessageIDs[next] = message.id
            attachment.hold(message.id)
        } else {
            attachment.unfinishedBytes += size
        }
        sizes.append(UInt32(size))
        next += 1
        unfinishedByteCount += size
    }

    /// Removes all finished deliveries from the window, including those after an unfinished one.
    func noteFinished(in queue: DeliveryQueue, now: Instant) {
        if now > progressSince + DeliveryCursor.halfLife {
            let isIdle = now - progressSince > DeliveryCursor.halfLife + DeliveryCursor.halfLife
            progressBytes = isIdle ? 0 : progressBytes / 2
            progressSince = now
        }
        forget(below: queue.first)
        guard queue.hasGaps else { return }
        let first = next - UInt64(sizes.count)
        for index in 0..<sizes.count where sizes[index] > 0 && queue[first + UInt64(index)] == nil {
            release(first + UInt64(index), size: Int(sizes[index]))
            sizes[index] = 0
        }
    }

    func forget(below first: UInt64) {
        while next - UInt64(sizes.count) < first, let size = sizes.popFirst() {
            release(next - UInt64(sizes.count) - 1, size: Int(size))
        }
        if sizes.isEmpty { sizes.removeAll() }
    }

    private func release(_ number: UInt64, size: Int) {
        unfinishedByteCount -= size
        progressBytes += size
        if !cachedMessageIDs.isEmpty, let id = cachedMessageIDs.removeValue(forKey: number) {
            attachment.release(id)
        } else {
            attachment.unfinishedBytes -= size
        }
    }
}
