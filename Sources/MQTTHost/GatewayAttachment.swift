import MQTT
import MQTTStore
import Primitives
import QuorumQueue
import Replication

/// The leader's position in the queue of a connected session.
final class DeliveryCursor {
    let session: UInt64
    let connection: UInt64
    unowned let attachment: GatewayAttachment
    /// The next number to send.
    var next: UInt64 = 0
    /// The sizes of the deliveries just below `next` that the store still holds.
    var sizes = Ring<UInt32>()
    var bytes = 0
    /// It is in `GatewayAttachment.ready`, or waits for an entry.
    var isScheduled = false
    var hasEnded = false

    init(session: UInt64, connection: UInt64, _ attachment: GatewayAttachment) {
        (self.session, self.connection, self.attachment) = (session, connection, attachment)
    }

    func noteSent(_ size: Int) {
        sizes.append(UInt32(size))
        next += 1
        bytes += size
        attachment.unfinishedBytes += size
    }

    /// Forgets the deliveries below a number.
    func noteFinished(below first: UInt64) {
        while next - UInt64(sizes.count) < first, let size = sizes.popFirst() {
            bytes -= Int(size)
            attachment.unfinishedBytes -= Int(size)
        }
        if sizes.isEmpty { sizes.removeAll() }
    }
}

/// The leader's side of one gateway's epoch.
final class GatewayAttachment {
    /// The size from which a frame is sent without waiting for the end of the tick.
    private static let frameSize = 512 << 10

    /// Names the gateway and its epoch. The number is that of the last frame received.
    var header: StoreFrameHeader
    /// The request to attach, until the leader serves.
    var request: (answeredThrough: UInt64, filterVersion: UInt64)?
    /// The link has lost frames, so nothing more is sent or accepted.
    var isBroken = false
    /// The last command whose outcome has been sent.
    var reported: UInt64 = 0
    var ready = Ring<DeliveryCursor>()
    /// The size of the deliveries that have been sent and are not complete.
    var unfinishedBytes = 0
    /// The queries that the state is current enough for.
    var queries = Ring<(id: UInt64, query: StoreQuery)>()
    /// The bytes that have been sent in this tick.
    private(set) var sentBytes = 0

    private unowned let service: MQTTStoreService
    private let group: GroupID
    private var frame = ByteWriter()
    private var sentFrames: UInt64 = 0
    /// The positions of the messages in `frame`, by their IDs.
    private var positions: [UInt64: Int] = [:]

    init(_ header: StoreFrameHeader, of group: GroupID, _ service: MQTTStoreService) {
        (self.header, self.group, self.service) = (header, group, service)
    }

    var gateway: GatewayID { header.gateway.gateway }
    var isOpen: Bool { request == nil && !isBroken }

    func write(_ event: StoreEvent) {
        append(event)
        if frame.count >= GatewayAttachment.frameSize { send() }
    }

    /// Returns the position of a message in the current frame, to which it is added once for all of its deliveries.
    /// Returns nil if it has to be added and `content` is nil.
    func position(of id: UInt64, content: () -> MQTTMessage?) -> Int? {
        if let known = positions[id] { return known }
        guard let message = content() else { return nil }
        append(.message(message))
        positions[id] = positions.count
        return positions.count - 1
    }

    private func append(_ event: StoreEvent) {
        if frame.isEmpty {
            sentFrames += 1
            service.begin(&frame, StoreFrameHeader(header.gateway, epoch: header.epoch, number: sentFrames), of: group)
        }
        event.encode(into: &frame)
    }

    private func send() {
        guard !frame.isEmpty else { return }
        sentBytes += frame.count
        positions.removeAll()
        service.send(frame.take(), to: header.gateway)
    }

    func endTick() {
        send()
        sentBytes = 0
    }
}
