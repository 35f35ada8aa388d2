import MQTT
import MQTTStore
import Primitives
import Replication

/// An MQTT store leader's state for one attached gateway, during one epoch (from one attach request to the next).
final class GatewayAttachment {
    /// The size from which a frame is sent without waiting for the end of the tick.
    private static let frameSize = 512 << 10
    /// The limit on a node's unfinished deliveries in bytes, split equally among its gateways. Above it, windows
    /// shrink.
    private static let window = 64 << 20

    /// The gateway and its epoch, with the number of the last frame received.
    var header: MQTTStoreFrameHeader
    /// The gateway's attach request, held until the leader begins to serve.
    var request: (answeredThrough: UInt64, filterVersion: UInt64)?
    /// Whether the peer link has lost frames, so that nothing more is sent or accepted.
    var isBroken = false
    /// The last command whose outcome has been sent.
    var reported: UInt64 = 0
    var ready = Ring<DeliveryCursor>()
    /// The size of the deliveries that have been sent and are not complete, without the messages in `kept`.
    var unfinishedBytes = 0
    var gatewaysOfNode = 1
    /// The queries whose linearizable read has been confirmed, so that they can be answered.
    var queries = Ring<(id: UInt64, query: MQTTStoreQuery)>()
    /// A `retained` query that takes several ticks. Later queries wait for it.
    var search: (id: UInt64, search: RetainedSearch)?
    private(set) var kept = GatewayMessageCache()
    private(set) var sentBytes = 0

    private unowned let service: MQTTStoreService
    private let group: GroupID
    private var frame = ByteWriter()
    private var sentFrames: UInt64 = 0
    /// The positions of the messages in `frame`, by their IDs.
    private var positions: [UInt64: Int] = [:]

    init(_ header: MQTTStoreFrameHeader, of group: GroupID, _ service: MQTTStoreService) {
        self.header = header
        self.group = group
        self.service = service
    }

    var gateway: GatewayID { header.gateway.gateway }
    var isOpen: Bool { request == nil && !isBroken }
    var isFull: Bool { unfinishedBytes + kept.deliveredBytes >= GatewayAttachment.window / gatewaysOfNode }
    var hasWork: Bool { !ready.isEmpty || !queries.isEmpty || search != nil }

    func write(_ event: MQTTStoreEvent) {
        append(event)
        if frame.count >= GatewayAttachment.frameSize { send() }
    }

    /// Returns a message's position in the current frame, which holds it once for all of its deliveries. Returns nil if
    /// the message must be added but `content` returns nil.
    ///
    /// - Parameter isCachedByGateway: Whether the gateway should cache it. The caller must then call `hold`.
    func position(of id: UInt64, isCachedByGateway: Bool, content: () -> MQTTMessage?) -> Int? {
        guard !isCachedByGateway || keep(id, content) else { return nil }
        if let knownPosition = positions[id] { return knownPosition }
        guard let event = isCachedByGateway ? MQTTStoreEvent.kept(id: id) : content().map({ .message($0) }) else {
            return nil
        }
        append(event)
        positions[id] = positions.count
        return positions.count - 1
    }

    /// Makes the gateway cache a retained message. Returns false if it must be sent but `content` returns nil.
    func cacheRetained(_ id: UInt64, content: () -> MQTTMessage?) -> Bool {
        guard keep(id, content) else { return false }
        kept.noteFetch(of: id, now: service.host.now)
        return true
    }

    /// Counts an unfinished delivery of a message that the gateway caches.
    func hold(_ id: UInt64) { kept.hold(id) }

    func release(_ id: UInt64) {
        if kept.release(id) && isOpen { write(.forget(id: id)) }
    }

    private func keep(_ id: UInt64, _ content: () -> MQTTMessage?) -> Bool {
        guard !kept.contains(id) else { return true }
        guard let message = content() else { return false }
        // Send the message in its own, exactly sized frame, which a local gateway can cache without copying.
        send()
        frame.reserve(message.bytes.count + 64)
        append(.keep(id: id, message))
        send()
        kept.insert(id, size: message.bytes.count)
        return true
    }

    private func append(_ event: MQTTStoreEvent) {
        if frame.isEmpty {
            sentFrames += 1
            service.begin(
                &frame, MQTTStoreFrameHeader(header.gateway, epoch: header.epoch, number: sentFrames), of: group)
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
        if kept.needsTimer {
            for id in kept.expire(now: service.host.now) { write(.forget(id: id)) }
        }
        send()
        sentBytes = 0
    }
}
