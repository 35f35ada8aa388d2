import AMQP10
import Primitives

extension FuzzTarget {
    /// The frames that a client sends after its protocol header.
    static let amqp10frames = FuzzTarget(
        name: "amqp10frames", maximumLength: 4_096, seeds: { AMQP10FrameTarget.seeds() },
        run: { AMQP10FrameTarget.run($0) })
}

private enum AMQP10FrameTarget {
    static func run(_ input: UnsafeRawBufferPointer) {
        var rest = input
        while let size = try? AMQP10Frame.size(in: rest), size <= rest.count {
            guard let frame = try? AMQP10Frame(UnsafeRawBufferPointer(rebasing: rest[..<size])) else { return }
            rest = UnsafeRawBufferPointer(rebasing: rest[size...])
            // Bytes are compared, because a value may hold a NaN.
            let once = encoded { $0.write(frame) }
            once.withUnsafeBytes { buffer in
                promise((try? AMQP10Frame.size(in: buffer)) == buffer.count, "a written frame states its size")
                let twice = (try? AMQP10Frame(buffer)).map { again in encoded { $0.write(again) } }
                promise(twice == once, "a written frame is read as the same frame")
            }
        }
    }

    static func seeds() -> [[UInt8]] {
        let pairs = [AMQP10Value.Pair(.symbol("key"), .string("value"))]
        let error = AMQP10Error("amqp:not-found", "no queue", info: pairs)
        var attach = Performative.Attach(name: "link", handle: 1, role: .receiver)
        var source = SourceTerminus(Terminus(address: "/queues/q"))
        (source.filters, source.defaultOutcome, source.outcomes) = (pairs, .released, ["amqp:accepted:list"])
        (attach.source, attach.target, attach.extensions.properties) = (source, .node(Terminus()), pairs)
        var flow = Performative.Flow(nextIncomingID: 1, incomingWindow: 2, nextOutgoingID: 3, outgoingWindow: 4)
        (flow.link, flow.properties) = (Performative.Flow.Link(handle: 1), pairs)
        let states: [DeliveryState] = [
            .accepted, .rejected(error), .modified(hasFailed: true, isUndeliverableHere: true, annotations: pairs),
            .transactional(transaction: Bytes("t"), outcome: .released), .received(section: 1, offset: 2),
        ]
        let performatives: [Performative] =
            [
                .open(.init(containerID: "c")), .begin(.init(nextOutgoingID: 0, incomingWindow: 9, outgoingWindow: 9)),
                .attach(attach), .flow(flow), .detach(handle: 1, isClosed: true, error), .end(nil), .close(error),
            ] + states.map { .disposition(.init(role: .receiver, first: 1, last: 5, isSettled: true, state: $0)) }
        let sasl: [SASLFrame] = [.initial(mechanism: "PLAIN", response: Bytes("\0a\0b"), hostname: "h"), .outcome(.ok)]
        let frames = performatives.map { AMQP10Frame.performative($0, channel: 1) } + sasl.map(AMQP10Frame.sasl)
        let transfer = Bytes("tag").withUnsafeBytes { bytes in
            var head = Transfer(handle: 1)
            (head.deliveryID, head.tag, head.isAborted) = (7, bytes, true)
            return encoded { $0.write(.transfer(head, payload: bytes, channel: 1)) }
        }
        return (frames.map { frame in encoded { $0.write(frame) } } + [transfer]).map { $0.toArray() }
    }
}
