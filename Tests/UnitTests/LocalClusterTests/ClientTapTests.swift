import AMQP
import ChaosRun
import ClientObserver
import FaultProbes
import LocalCluster
import Primitives
import Testing

private func frames(_ methods: any MethodPayload...) -> [UInt8] {
    var writer = ByteWriter()
    for method in methods { method.encodeFrame(channel: 1, into: &writer) }
    return writer.withUnsafeBytes { Array($0) }
}

struct ClientTapTests {
    private let handshakeBytes = ProtocolHeader.octets + frames(ChannelOpen(), ConfirmSelect())
    private let publish = frames(BasicPublish(exchange: "", routingKey: "q"))

    @Test func bytesPassUnchangedWhenSplitOrCorrupted() {
        for seed in 1...300 as ClosedRange<UInt64> {
            var random = SeededRandom(seed: seed)
            var input = handshakeBytes + publish + frames(BasicAck(deliveryTag: .max, multiple: true)) + publish
            let isDamaged = random.oneIn(2)
            if isDamaged { input[.random(in: input.indices, using: &random)] = .random(in: 0...255, using: &random) }
            var tap = ClientTap()
            var (rest, output) = (input[...], [UInt8]())
            while !rest.isEmpty {
                let part = rest.prefix(.random(in: 1...20, using: &random))
                output += tap.read(part, from: .client, at: 1)
                rest = rest.dropFirst(part.count)
            }
            // A damaged length leaves a frame incomplete, for which the node would wait too.
            #expect(isDamaged && tap.activity.isDecoded ? input.starts(with: output) : input == output)
            #expect(isDamaged || tap.activity.unconfirmed == 2)
        }
    }

    @Test func injectedLossBeginsAtTheNextConfirm() {
        var tap = ClientTap()
        _ = tap.read((handshakeBytes + publish + publish + publish + publish)[...], from: .client, at: 1)
        _ = tap.read(
            frames(BasicAck(deliveryTag: 2), BasicAck(deliveryTag: 3, multiple: true))[...], from: .node, at: 2)
        tap.droppedSender = .node
        let passed = tap.read(frames(BasicQosOk(), BasicAck(deliveryTag: 4), BasicQosOk())[...], from: .node, at: 3)
        #expect(passed == frames(BasicQosOk()) && tap.isDropping && tap.activity.unconfirmed == 1)
    }

    @Test func aHeldPublishIsCountedOnceWhenItIsReleased() {
        var tap = ClientTap()
        tap.holdsPublishes = true
        #expect(tap.read((handshakeBytes + publish)[...], from: .client, at: 1) == handshakeBytes && tap.isHolding)
        tap.holdsPublishes = false
        #expect(tap.read([], from: .client, at: 2) == publish && tap.activity.published == 1)
    }
}

@Test(arguments: 1...5 as ClosedRange<UInt64>) func planOfNodeFaultsMatchesTheStormPlan(seed: UInt64) {
    let kinds: [FaultKind] = [.kill, .cutPair, .killAll, .pause]
    var storm = StormPlan(seed: seed, kinds: kinds, nodes: 3)
    var plan = FaultPlan(seed: seed, kinds: kinds.map(RunFaultKind.node), nodes: 3)
    for fault in (0..<20).flatMap({ _ in storm.next().faults }) { #expect(plan.next() == .node(fault)) }
}
