import MQTTStore
import Primitives

/// The leader's position in the queue of a connected session, and the window of what it may send.
final class DeliveryCursor {
    /// The unfinished bytes from which a session is sent no more.
    private static let fullWindow = 2 << 20
    /// The same while its gateway is full. The window then grows with the session's own progress.
    private static let leastWindow = 64 << 10
    /// The time in which that progress loses half of its weight.
    private static let halfLife = Interval.milliseconds(250)

    let session: UInt64
    let connection: UInt64
    unowned let attachment: GatewayAttachment
    var next: UInt64 = 0
    /// It is in `GatewayAttachment.ready`, or waits for an entry.
    var isScheduled = false
    var hasEnded = false
    /// The sizes of the deliveries just below `next`; 0 for those that are finished.
    private var sizes = Ring<UInt32>()
    private var bytes = 0
    /// The IDs of the messages that the gateway keeps, by delivery number.
    private var kept: [UInt64: UInt64] = [:]
    /// The bytes that have been finished lately.
    private var progressBytes = 0
    private var progressSince = Instant.zero

    init(session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        self.session = session
        self.connection = connection
        self.attachment = attachment
    }

    /// Sessions that do not read can fill a gateway, but must not slow down those that do.
    var hasCapacity: Bool {
        bytes < DeliveryCursor.fullWindow
            && (!attachment.isFull || bytes < max(DeliveryCursor.leastWindow, progressBytes))
    }

    /// - Parameter message: nil for a delivery that needs none.
    func noteSent(_ message: StoredMessage?, isKept: Bool = false) {
        let size = message?.length ?? 0
        if isKept, let message {
            kept[next] = message.id
            attachment.hold(message.id)
        } else {
            attachment.unfinishedBytes += size
        }
        sizes.append(UInt32(size))
        next += 1
        bytes += size
    }

    /// Frees the window of all deliveries that are finished, also of those behind an unfinished one.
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
        bytes -= size
        progressBytes += size
        if !kept.isEmpty, let id = kept.removeValue(forKey: number) {
            attachment.release(id)
        } else {
            attachment.unfinishedBytes -= size
        }
    }
}
