import AMQP10
import Primitives

extension FuzzTarget {
    /// The frames that follow the protocol header. They are decoded, and also given to a client as if from its server.
    static let amqp10frames = FuzzTarget(
        name: "amqp10frames", maximumLength: 4_096, seeds: { AMQP10FrameTarget.seeds() },
        run: { AMQP10FrameTarget.run($0) })
}

private enum AMQP10FrameTarget {
    static func run(_ input: UnsafeRawBufferPointer) {
        promise(
            replay(input, step: 4_096) == replay(input, step: 3), "the pieces in which frames arrive make no difference"
        )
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

    /// Gives the input to a client that has a receiver with handle 1 and a sender with handle 2, and returns the
    /// payloads that it receives followed by what it writes.
    static func replay(_ input: UnsafeRawBufferPointer, step: Int) -> Bytes {
        var configuration = AMQP10ClientConfiguration(containerID: "c", authentication: .withoutSASL)
        (configuration.maximumMessageSize, configuration.incomingWindow) = (64, 4)
        let client = AMQP10Client(configuration)
        let credit: UInt32 = 3
        var record = ByteWriter()
        var messages = 0
        func feed(_ bytes: UnsafeRawBufferPointer) {
            var rest = bytes
            while let event = try? client.nextEvent(from: &rest) {
                switch event {
                case .opened:
                    _ = client.session.attach(.receiver(name: "r", from: "q"))
                    _ = client.session.attach(.sender(name: "s", to: "q"))
                case .attached(let link): client.session.grant(credit, to: link, drains: true)
                case .flow(let link?, _):
                    [UInt8](repeating: 1, count: 600).withUnsafeBytes { _ = client.session.send($0, on: link) }
                case .message(let delivery):
                    messages += 1
                    promise(messages <= credit && delivery.payload.count <= 64, "a client enforces its limits")
                    record.write(delivery.payload)
                    client.session.settle(delivery.id, as: .accepted)
                default: break
                }
            }
        }
        serverOpening.withUnsafeBytes { feed($0) }
        for start in stride(from: 0, to: input.count, by: step) {
            feed(UnsafeRawBufferPointer(rebasing: input[start..<min(start + step, input.count)]))
        }
        client.flush { record.write($0) }
        return record.take()
    }

    private static let serverOpening = encoded { writer in
        var open = Performative.Open(containerID: "server")
        open.maximumFrameSize = 512
        var (sender, receiver) = (
            Performative.Attach.sender(name: "r", to: nil), Performative.Attach.receiver(name: "s", from: nil)
        )
        (sender.handle, receiver.handle) = (1, 2)
        let begin = Performative.Begin(nextOutgoingID: 0, incomingWindow: 1, outgoingWindow: 9)
        writer.write(AMQP10ProtocolHeader.amqp.bytes)
        for performative in [Performative.open(open), .begin(begin), .attach(sender), .attach(receiver)] {
            writer.write(AMQP10Frame.performative(performative, channel: 1))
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
        flow.link?.handle = 2
        flow.link?.credit = 2
        let exchange = Bytes("part").withUnsafeBytes { bytes in
            encoded { writer in
                writer.write(AMQP10Frame.performative(.flow(flow), channel: 1))
                for hasMore in [true, false] {
                    var head = Transfer(handle: 1)
                    (head.deliveryID, head.hasMore) = (0, hasMore)
                    writer.write(.transfer(head, payload: bytes, channel: 1))
                }
            }
        }
        return (frames.map { frame in encoded { $0.write(frame) } } + [transfer, exchange]).map { $0.toArray() }
    }
}
