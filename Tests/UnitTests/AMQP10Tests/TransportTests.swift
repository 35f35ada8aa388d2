import AMQP10
import Foundation
import Primitives
import Testing

@Suite struct TransportTests {
    /// A frame that owns its bytes.
    private enum Decoded: Equatable {
        case heartbeat
        case sasl(SASLFrame)
        case performative(Performative)
        case transfer(id: UInt32?, tag: [UInt8]?, hasMore: Bool, DeliveryState?, payload: [UInt8])

        init(_ bytes: [UInt8]) throws {
            self = try bytes.withUnsafeBytes { buffer in
                #expect(try AMQP10Frame.size(in: buffer) == buffer.count)
                return switch try AMQP10Frame(buffer) {
                case .heartbeat: .heartbeat
                case .sasl(let frame): .sasl(frame)
                case .performative(let performative, _): .performative(performative)
                case .transfer(let head, let payload, _):
                    .transfer(
                        id: head.deliveryID, tag: head.tag.map { Array($0) }, hasMore: head.hasMore, head.state,
                        payload: Array(payload))
                }
            }
        }
    }

    private func encode(_ frame: AMQP10Frame) -> [UInt8] {
        var writer = ByteWriter()
        writer.write(frame)
        return writer.take().toArray()
    }

    /// A frame with any descriptor and fields.
    private func frame(_ descriptor: AMQP10Value, _ fields: [AMQP10Value], then payload: [UInt8] = []) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeAMQP10(.described(descriptor: descriptor, .list(fields)))
        let body = writer.take().toArray() + payload
        return withUnsafeBytes(of: UInt32(8 + body.count).bigEndian) { Array($0) } + [2, 0, 0, 0] + body
    }

    private func decodingFailure(_ bytes: [UInt8]) -> DecodingFailure? {
        #expect(throws: DecodingFailure.self) { try bytes.withUnsafeBytes { _ = try AMQP10Frame($0) } }
    }

    private func recordedFrameBytes(of sender: String) throws -> [[UInt8]] {
        let file = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .appendingPathComponent("Golden/amqp10-conversation.txt")
        let lines = try String(contentsOf: file, encoding: .utf8).split(separator: "\n")
        return lines.filter { $0.hasPrefix(sender) }.map { line in
            let digits = Array(line.utf8.dropFirst(sender.count + 1))
            return stride(from: 0, to: digits.count, by: 2).compactMap {
                UInt8(String(decoding: digits[$0...$0 + 1], as: UTF8.self), radix: 16)
            }
        }
    }

    private func frames(of sender: String) throws -> [Decoded] {
        try recordedFrameBytes(of: sender).filter { $0.withUnsafeBytes(AMQP10ProtocolHeader.init) == nil }.map(
            Decoded.init)
    }

    private func attaches(in frames: [Decoded]) -> [Performative.Attach] {
        frames.compactMap { if case .performative(.attach(let attach)) = $0 { attach } else { nil } }
    }

    // MARK: Real peers

    @Test(arguments: ["client", "server"]) func everyRecordedFrameSurvivesARoundTrip(_ sender: String) throws {
        let all = try recordedFrameBytes(of: sender)
        #expect(all.compactMap { $0.withUnsafeBytes(AMQP10ProtocolHeader.init) } == [.sasl, .amqp])
        #expect(all.count > 20)
        for bytes in all where bytes.withUnsafeBytes(AMQP10ProtocolHeader.init) == nil {
            let reencodedBytes = try bytes.withUnsafeBytes { encode(try AMQP10Frame($0)) }
            #expect(try Decoded(reencodedBytes) == Decoded(bytes))
        }
    }

    @Test func protonsFramesDecodeAsInItsTrace() throws {
        let frames = try frames(of: "client")
        #expect(frames[0] == .sasl(.initial(mechanism: "PLAIN", response: Bytes("\0guest\0guest"), hostname: nil)))
        guard case .performative(.open(let open)) = frames[1] else { throw DecodingFailure.invalid("no open") }
        #expect(open.hostname == "vhost:/" && open.maximumFrameSize == 512)
        #expect(open.channelMaximum == 0x7FFF && open.idleTimeout == 15_000)
        let links = attaches(in: frames)
        #expect(links.map(\.name) == ["out", "bad", "in", "txn"])
        #expect(links[0].role == .sender && links[0].target == .node(Terminus(address: "/queues/q")))
        #expect(links[2].role == .receiver && links[2].source?.filters.map(\.key) == [.symbol("f")])
        #expect(links[3].target == .coordinator(capabilities: ["amqp:local-transactions"]))
        let annotations = [AMQP10Value.Pair(.symbol("x-why"), .string("no"))]
        let state = DeliveryState.modified(hasFailed: true, isUndeliverableHere: true, annotations: annotations)
        let modified = Performative.Disposition(role: .receiver, first: 2, last: 2, isSettled: true, state: state)
        #expect(frames.contains(.performative(.disposition(modified))))
        var drain = Performative.Flow(
            nextIncomingID: 4, incomingWindow: 0x7FFF_FFFF, nextOutgoingID: 3, outgoingWindow: 0x7FFF_FFFF)
        var link = Performative.Flow.Link(handle: 2)
        (link.deliveryCount, link.credit, link.drains) = (3, 7, true)
        drain.link = link
        #expect(frames.contains(.performative(.flow(drain))))
        #expect(frames.suffix(2) == [.performative(.end(nil)), .performative(.close(nil))])
    }

    @Test func rabbitMQsFramesDecodeAsInProtonsTrace() throws {
        let frames = try frames(of: "server")
        #expect(frames.prefix(2) == [.sasl(.mechanisms(["PLAIN", "AMQPLAIN", "ANONYMOUS"])), .sasl(.outcome(.ok))])
        let links = attaches(in: frames)
        #expect(links[0].maximumMessageSize == 16 << 20 && links[1].target == nil)
        #expect(links[2].senderSettleMode == .unsettled && links[2].source?.distributionMode == "move")
        #expect(links[2].source?.defaultOutcome == .released && links[2].source?.outcomes.count == 4)
        let missing = AMQP10Error("amqp:not-found", "no queue 'missing' in vhost '/'")
        #expect(frames.contains(.performative(.detach(handle: 1, isClosed: true, missing))))
        let transfers = frames.compactMap { frame -> String? in
            guard case .transfer(let id?, _, let hasMore, _, let payload) = frame else { return nil }
            return "\(id) \(hasMore) \(payload.count)"
        }
        #expect(transfers == ["0 false 61", "1 false 61", "2 true 485", "2 false 276"])
    }

    // MARK: Other encodings

    @Test func symbolicDescriptorsAndSingleSymbolsAreAccepted() throws {
        let coordinator = AMQP10Value.described(descriptor: .symbol("amqp:coordinator:list"), .list([.symbol("c")]))
        let fields: [AMQP10Value] = [.string("n"), .ulong(1), .boolean(false), .null, .null, .null, coordinator]
        var expected = Performative.Attach(name: "n", handle: 1, role: .sender)
        expected.target = .coordinator(capabilities: ["c"])
        #expect(try Decoded(frame(.symbol("amqp:attach:list"), fields)) == .performative(.attach(expected)))
        let state = AMQP10Value.described(
            descriptor: .symbol("amqp:transactional-state:list"), .list([.binary(Bytes("t"))]))
        let nulls = [AMQP10Value](repeating: .null, count: 6)
        #expect(
            try Decoded(frame(.ulong(0x14), [.uint(0)] + nulls + [state], then: [1]))
                == .transfer(
                    id: nil, tag: nil, hasMore: false, .transactional(transaction: Bytes("t"), outcome: nil),
                    payload: [1]))
    }

    @Test func anExtendedHeaderAndSurplusFieldsAreIgnored() throws {
        #expect(try Decoded([0, 0, 0, 8, 2, 0, 0, 0]) == .heartbeat)
        #expect(try Decoded([0, 0, 0, 16, 3, 0, 0, 0, 9, 9, 9, 9, 0, 0x53, 0x17, 0x45]) == .performative(.end(nil)))
        #expect(try Decoded(frame(.ulong(0x18), [.null, .string("later")])) == .performative(.close(nil)))
    }

    @Test func anInvalidFrameIsRefusedWithItsCause() {
        #expect(throws: DecodingFailure.self) { try [UInt8]([0, 0, 0, 7]).withUnsafeBytes(AMQP10Frame.size) }
        #expect(decodingFailure([0, 0, 0, 8, 1, 0, 0, 0]) == .invalid("a frame has an invalid data offset"))
        #expect(decodingFailure([0, 0, 0, 8, 2, 2, 0, 0]) == .invalid("a frame has an unknown type"))
        #expect(decodingFailure(frame(.ulong(0x10), [])) == .invalid("open has no container-id"))
        #expect(decodingFailure(frame(.ulong(0x16), [.ulong(1 << 32)])) == .invalid("detach has an invalid handle"))
        #expect(decodingFailure(frame(.ulong(0x41), [.symbol("PLAIN")])) == .invalid("sasl-init is not a performative"))
        #expect(decodingFailure(frame(.ulong(0x17), [], then: [1])) == .invalid("end is followed by a payload"))
        let tag = AMQP10Value.binary(Bytes([UInt8](repeating: 0, count: 33)))
        #expect(
            decodingFailure(frame(.ulong(0x14), [.uint(0), .null, tag]))
                == .invalid("transfer has an invalid delivery-tag"))
        let inner = AMQP10Value.described(descriptor: .ulong(0x34), .list([.binary(Bytes("t"))]))
        let outer = AMQP10Value.described(descriptor: .ulong(0x34), .list([.binary(Bytes("t")), inner]))
        #expect(
            decodingFailure(frame(.ulong(0x15), [.boolean(true), .uint(0), .null, .null, outer]))
                == .invalid("transactional-state is not an outcome"))
    }

    @Test func theBodyOfATransactionControlIsDecoded() throws {
        func control(_ descriptor: UInt64, _ fields: [AMQP10Value]) throws -> TransactionControl {
            var writer = ByteWriter()
            writer.writeAMQP10Descriptor(.value)
            writer.writeAMQP10(.described(descriptor: .ulong(descriptor), .list(fields)))
            return try writer.withUnsafeBytes { try TransactionControl(AMQP10Message($0).body) }
        }
        #expect(try control(0x31, []) == .declare(isGlobal: false))
        #expect(
            try control(0x32, [.binary(Bytes("t")), .boolean(true)])
                == .discharge(transaction: Bytes("t"), hasFailed: true))
        #expect(throws: DecodingFailure.invalid("discharge has no txn-id")) { try control(0x32, []) }
    }

    // MARK: Flow control

    @Test(arguments: [0, 1, 480, 481, 482, 483, 484, 485, 486, 487, 488, 5_000])
    func aMessageIsCutIntoFramesOfTheMaximumSize(_ size: Int) throws {
        let message = (0..<size).map { UInt8(truncatingIfNeeded: $0) }
        var (joined, flags) = ([UInt8](), [Bool]())
        try message.withUnsafeBytes { whole in
            var (rest, head) = (whole, Transfer(handle: 3))
            (head.deliveryID, head.messageFormat) = (9, 0)
            repeat {
                var writer = ByteWriter()
                rest = writer.write(head, payload: rest, channel: 1, maximumSize: 512)
                #expect(writer.count == 512 || (rest.isEmpty && writer.count < 512))
                guard case .transfer(_, _, let hasMore, _, let payload) = try Decoded(writer.take().toArray()) else {
                    return
                }
                (joined, flags) = (joined + payload, flags + [hasMore])
            } while !rest.isEmpty
        }
        #expect(joined == message && flags.last == false && !flags.dropLast().contains(false))
    }

    /// Grants and transfers cross each other, and the counts wrap around.
    @Test(arguments: 1...20) func aSenderNeverExceedsTheLatestGrant(_ seed: UInt64) {
        var random = SeededRandom(seed: seed)
        let start = UInt32.max - 50
        var sender = SendAllowance(count: start)
        var (sent, received, limit): (UInt64, UInt64, UInt64) = (0, 0, 0)
        for _ in 0..<2_000 {
            switch random.next(below: 4) {
            case 0:
                let credit = random.next(below: 10)
                sender.grant(UInt32(credit), after: received == 0 ? nil : start &+ UInt32(received))
                limit = received + credit
            case 1: received += random.next(below: sent - received + 1)
            default:
                let isAllowed = sender.consume()
                #expect(isAllowed == (sent < limit))
                if isAllowed { sent += 1 }
            }
        }
        sender.drain()
        #expect(sender.count == start &+ UInt32(max(sent, limit)) && sender.remaining == 0 && sent > 50)
    }
}
