import AMQP
import AMQPServer
import Gateway
import Primitives
import QueueHost
import Replication
import Testing
import Topology

@Suite struct PartsTests {
    // MARK: Confirms

    @Test func confirmLedgerAnswersEveryPublishOnce() {
        var random = SeededRandom(seed: 5)
        for _ in 0..<200 {
            var ledger = ConfirmLedger()
            var waitingTags: [UInt64] = []
            var expected: [UInt64: PublishOutcome] = [:]
            var outcomes: [UInt64: PublishOutcome] = [:]
            // The results as seen by a client that receives only acks and nacks.
            var acks: [UInt64: Bool] = [:]
            func drain() {
                ledger.drain { answer in
                    for tag in answer.tags { #expect(outcomes.updateValue(answer.outcome, forKey: tag) == nil) }
                    guard !answer.isCoveredByNext else { return }
                    for tag in answer.multiple ? (1...answer.tag).filter({ acks[$0] == nil }) : [answer.tag] {
                        #expect(acks.updateValue(answer.isAck, forKey: tag) == nil)
                    }
                }
            }
            func answer(_ tag: UInt64) {
                if random.oneIn(4) {
                    let reason = PublishOutcome.Reason.allCases[Int(random.next(below: 3))]
                    ledger.refuse(tag, reason)
                    if expected[tag]?.isAck == true { expected[tag] = .refused(reason) }
                }
                let isStored = !random.oneIn(4)
                ledger.applied(tag...tag, isStored: isStored)
                if isStored && expected[tag] == .unroutable { expected[tag] = .stored }
            }
            for _ in 0..<50 {
                switch random.next(below: 4) {
                case 0:
                    let targets = Int(random.next(below: 3))
                    let tag = ledger.publish(targets: targets)
                    expected[tag] = .unroutable
                    for _ in 0..<targets { waitingTags.append(tag) }
                case 1 where !waitingTags.isEmpty:
                    answer(waitingTags.remove(at: Int(random.next(below: UInt64(waitingTags.count)))))
                case 2: drain()
                default: break
                }
                #expect(outcomes.keys.allSatisfy { !waitingTags.contains($0) })
                #expect(acks == outcomes.mapValues(\.isAck))
                #expect(ledger.confirmedCount == UInt64(acks.values.count { $0 }))
            }
            waitingTags.forEach(answer)
            drain()
            #expect(ledger.unconfirmed == 0)
            #expect(outcomes == expected)
            #expect(acks == expected.mapValues(\.isAck))
        }
    }

    @Test func differentOutcomesShareOneCumulativeAck() {
        var ledger = ConfirmLedger()
        for targets in [1, 1, 0, 1, 1, 1] { ledger.publish(targets: targets) }
        ledger.refuse(5, .queueFull)
        ledger.refuse(6, .queueDeleted)
        ledger.applied(1...6)
        var answers: [ConfirmAnswer] = []
        ledger.drain { answers.append($0) }
        #expect(answers.map(\.tags) == [1...2, 3...3, 4...4, 5...5, 6...6])
        #expect(
            answers.map(\.outcome) == [.stored, .unroutable, .stored, .refused(.queueFull), .refused(.queueDeleted)])
        let frames = answers.filter { !$0.isCoveredByNext }
        #expect(frames.map(\.tag) == [4, 6] && frames.map(\.isAck) == [true, false])
        #expect(frames.allSatisfy { $0.multiple })
    }

    @Test func publishRunsMapSequenceNumbersToTags() {
        var runs = PublishRuns()
        for sequence in 1...5 as ClosedRange<UInt64> { runs.append(sequence: sequence, tag: sequence + 10) }
        runs.append(sequence: 9, tag: 16)
        #expect(runs.tag(of: 3) == 13 && runs.tag(of: 9) == 16 && runs.tag(of: 7) == nil)
        var tags: [ClosedRange<UInt64>] = []
        runs.applied(through: 2) { tags.append($0) }
        runs.applied(through: 8) { tags.append($0) }
        runs.applied(through: 100) { tags.append($0) }
        #expect(tags == [11...12, 13...15, 16...16])
        #expect(runs.isEmpty)
    }

    // MARK: Acknowledgements

    @Test func unackedRingMatchesAReferenceModel() {
        var random = SeededRandom(seed: 9)
        var ring = UnackedRing()
        var naive: [UInt64: (UInt32, UInt64)] = [:]
        var numbers: [UInt64] = [1, 1, 1]
        for _ in 0..<5_000 {
            switch random.next(below: 5) {
            case 0, 1:
                let source = Int(random.next(below: 3))
                let tag = ring.append(source: UInt32(source), number: numbers[source])
                naive[tag] = (UInt32(source), numbers[source])
                numbers[source] += 1
            case 2:
                let tag = ring.skip()
                #expect(naive[tag] == nil)
            default:
                let multiple = random.oneIn(3)
                let tag = random.next(below: ring.next + 2)
                var taken: [(UInt32, UInt64)] = []
                let isKnown = ring.take(tag: tag, multiple: multiple) { source, range in
                    for number in range { taken.append((source, number)) }
                }
                let expected: [UInt64]
                if multiple && tag == 0 {
                    expected = naive.keys.sorted()
                } else if naive[tag] == nil {
                    expected = []
                    #expect(!isKnown)
                } else {
                    expected = multiple ? naive.keys.filter { $0 <= tag }.sorted() : [tag]
                }
                #expect(taken.count == expected.count)
                for (got, tag) in zip(taken, expected) {
                    #expect(got.0 == naive[tag]?.0 && got.1 == naive[tag]?.1)
                    naive[tag] = nil
                }
            }
            #expect(ring.count == naive.count)
        }
    }

    @Test func unackedRingRestoresTagsHeldByATransaction() {
        var ring = UnackedRing()
        for number in 1...5 as ClosedRange<UInt64> { _ = ring.append(source: 0, number: number, time: 7) }
        func take(_ tag: UInt64, multiple: Bool = false, isHeld: Bool = false) -> [ClosedRange<UInt64>]? {
            var taken: [ClosedRange<UInt64>] = []
            return ring.take(tag: tag, multiple: multiple, isHeld: isHeld) { taken.append($1) } ? taken : nil
        }
        #expect(take(2, multiple: true, isHeld: true) == [1...2])
        #expect(take(1, isHeld: true) == nil && ring.count == 3)
        #expect(take(4) == [4...4])
        ring.restoreHeld()
        #expect(ring.count == 4)
        #expect(take(1, isHeld: true) == [1...1])
        ring.dropHeld()
        ring.restoreHeld()
        #expect(take(1) == nil && ring.count == 3)
        // Times wrap around.
        var expiredTags: [UInt64] = []
        ring.expire(now: 9, least: 3) { _, _ in
            true
        } _: {
            expiredTags.append($1)
        }
        #expect(expiredTags.isEmpty)
        ring.expire(now: 10, least: 3) { _, age in
            age >= 3
        } _: {
            expiredTags.append($1)
        }
        #expect(expiredTags == [2, 3, 5] && ring.count == 0)
        #expect(take(5, multiple: true) == [2...3, 5...5] && take(5) == nil)
    }

    // MARK: Formats

    @Test func gatewayMessagesRoundTrip() throws {
        let resources = NodeResources(
            reading: ResourceReading(memoryUsed: 300, diskFree: nil), limits: ResourceLimits(memory: 7, diskFree: 900),
            alarms: [.memory])
        let messages: [GatewayMessage] = [
            .resources(resources), .usage([Usage(.connections, of: .virtualHost("v")): 3]),
            .usage([Usage(.channels, of: .user("u")): 300]), .trace("t", in: GroupID(500)),
        ]
        for message in messages {
            var writer = ByteWriter()
            message.encode(into: &writer)
            let bytes = writer.take()
            let decoded = try bytes.withUnsafeBytes { buffer in
                var reader = ByteReader(buffer)
                let decoded = try GatewayMessage(decoding: &reader)
                #expect(reader.isAtEnd)
                return decoded
            }
            var reencoder = ByteWriter()
            decoded.encode(into: &reencoder)
            #expect(reencoder.take() == bytes)
            for count in 0..<bytes.count {
                #expect(throws: DecodingFailure.self) {
                    try bytes[0..<count].withUnsafeBytes { buffer in
                        var reader = ByteReader(buffer)
                        _ = try GatewayMessage(decoding: &reader)
                    }
                }
            }
        }
    }

    @Test func malformedGatewayMessagesAreIgnored() {
        let cluster = TestCluster(nodes: 2)
        // Node 1 forgets the resources that node 2 reported at its start.
        cluster.reset(1, 2)
        var random = SeededRandom(seed: 3)
        for _ in 0..<2_000 {
            var bytes = (0..<Int(random.next(below: 40))).map { _ in UInt8(truncatingIfNeeded: random.next()) }
            if !bytes.isEmpty { bytes[0] = GatewayMessage.version }
            if bytes.count > 1 { bytes[1] = UInt8(random.next(below: 14)) }
            cluster[1].gateway.receive(.gatewayMessage(Bytes(bytes), from: NodeID(2), loop: 0))
        }
        cluster.run()
        #expect(cluster[1].gateway.alarms.resources(of: NodeID(2)) == nil)
    }
}
