package import Primitives

/// A large body that is being written to a connection. It is copied only if the socket cannot take it immediately, and
/// that copy is shared by all receivers.
package struct OutgoingBody {
    /// Smaller bodies are copied to the output.
    package static let minSize = 256 << 10

    package let bytes: UnsafeRawBufferPointer
    private let owner: Bytes?
    private var shared: SharedBody?

    /// - Parameters:
    ///   - bytes: must stay valid while this value is used.
    ///   - owner: their memory, if that may be kept.
    package init(_ bytes: UnsafeRawBufferPointer, owner: Bytes? = nil) {
        self.bytes = bytes
        self.owner = owner
    }

    package init(_ shared: SharedBody) {
        self.init(shared.bytes.withUnsafeBytes { $0 })
        self.shared = shared
    }

    package mutating func share(in budget: ClientBudget) -> SharedBody {
        let body = shared ?? budget.share(bytes, owner: owner)
        shared = body
        return body
    }
}

/// Passes a connection's output to its transport. The transport copies its input, so a large body is passed in slices
/// as the socket accepts them. Later output is queued until then.
final class SocketQueue {
    private struct Segment {
        var head: Bytes
        var body: SharedBody?
        var range = 0..<0
    }

    /// The transport's reduced high-water mark, and the size of a slice while memory is tight.
    private static let reducedSize = 32 << 10
    private static let sliceSize = 256 << 10
    private static let overhead = 160

    let transport: any ConnectionTransport
    private let gateway: GatewayLoop
    private var segments = Ring<Segment>()
    /// The bytes of all segments, and those of their heads.
    private var queuedBytes = 0
    private var headBytes = 0
    private var hasReducedHighWater = false

    init(_ transport: any ConnectionTransport, _ gateway: GatewayLoop) {
        self.transport = transport
        self.gateway = gateway
    }

    var isEmpty: Bool { segments.isEmpty }
    var isWritable: Bool { segments.isEmpty && transport.isWritable }
    /// The unsent bytes in total, and without the bodies that are shared with other connections.
    var waitingBytes: Int { transport.waitingBytes + queuedBytes }
    var ownBytes: Int { transport.waitingBytes + headBytes + segments.count * SocketQueue.overhead }

    /// - Parameter ends: see ``ConnectionTransport/write(_:partsEndingAt:)``. Parts never follow a queued large body.
    func write(_ bytes: UnsafeRawBufferPointer, partsEndingAt ends: [Int]) {
        guard segments.isEmpty else { return append(Segment(head: Bytes(copying: bytes))) }
        if ends.isEmpty { transport.write(bytes) } else { transport.write(bytes, partsEndingAt: ends) }
    }

    func write(_ head: UnsafeRawBufferPointer, _ body: inout OutgoingBody, _ range: Range<Int>) {
        var head = head
        var range = range
        while !range.isEmpty, segments.isEmpty, mayWrite {
            range = writeSlice(head, body.bytes, range)
            head = UnsafeRawBufferPointer(start: nil, count: 0)
        }
        guard !range.isEmpty else { return }
        append(Segment(head: Bytes(copying: head), body: body.share(in: gateway.clientBudget), range: range))
    }

    private func append(_ segment: Segment) {
        segments.append(segment)
        queuedBytes += segment.head.count + segment.range.count
        headBytes += segment.head.count
    }

    private var mayWrite: Bool { gateway.flushing.sliceAllowance > 0 && transport.isWritable }

    /// - Returns: the rest of the range.
    private func writeSlice(
        _ head: UnsafeRawBufferPointer, _ body: UnsafeRawBufferPointer, _ range: Range<Int>
    ) -> Range<Int> {
        let slice = range.prefix(gateway.clientBudget.isUnderPressure ? SocketQueue.reducedSize : SocketQueue.sliceSize)
        transport.write(head, followedBy: UnsafeRawBufferPointer(rebasing: body[slice]))
        gateway.flushing.sliceAllowance -= slice.count
        if !hasReducedHighWater && slice != range && transport.waitingBytes > 0 { setReducedHighWater(true) }
        return slice.upperBound..<range.upperBound
    }

    /// Continues with the waiting segments.
    ///
    /// - Returns: whether the socket would take more, but the event loop has written enough in this turn.
    func drain() -> Bool {
        while mayWrite, let first = segments.first {
            let rest = first.head.withUnsafeBytes { head in
                guard let body = first.body else {
                    transport.write(head)
                    return first.range
                }
                return body.bytes.withUnsafeBytes { writeSlice(head, $0, first.range) }
            }
            queuedBytes -= first.head.count + first.range.count - rest.count
            headBytes -= first.head.count
            if rest.isEmpty {
                segments.popFirst()
            } else {
                segments[0].head = Bytes()
                segments[0].range = rest
            }
        }
        return !segments.isEmpty && transport.isWritable
    }

    /// Lowers the transport's high-water mark, or restores the configured one.
    func setReducedHighWater(_ hasReducedHighWater: Bool) {
        guard hasReducedHighWater != self.hasReducedHighWater else { return }
        self.hasReducedHighWater = hasReducedHighWater
        transport.setHighWater(hasReducedHighWater ? SocketQueue.reducedSize : gateway.configuration.outputHighWater)
    }

    func removeAll() {
        segments = Ring()
        queuedBytes = 0
        headBytes = 0
    }
}
