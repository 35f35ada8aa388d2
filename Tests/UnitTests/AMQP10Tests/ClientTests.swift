import AMQP10
import Primitives
import Testing

/// Plays the server for a client, and describes what the client reports and writes.
private final class FakeServer {
    let client: AMQP10Client
    /// The payloads of the client's transfers, joined.
    private(set) var transferred: [UInt8] = []
    var session: AMQP10ClientSession { client.session }

    init(
        _ authentication: AMQP10ClientConfiguration.Authentication, _ change: (inout AMQP10ClientConfiguration) -> Void
    ) {
        var configuration = AMQP10ClientConfiguration(containerID: "test", authentication: authentication)
        change(&configuration)
        client = AMQP10Client(configuration)
    }

    /// A client whose session has begun. The server's frames have at most 512 bytes, and its IDs are about to wrap.
    static func opened(
        window: UInt32 = 100, _ change: (inout AMQP10ClientConfiguration) -> Void = { _ in }
    ) throws -> FakeServer {
        let server = FakeServer(.withoutSASL, change)
        var open = Performative.Open(containerID: "server")
        (open.maximumFrameSize, open.idleTimeout) = (512, 3_000)
        try server.feed(AMQP10ProtocolHeader.amqp.bytes)
        try server.feed(.open(open))
        let begin = Performative.Begin(nextOutgoingID: .max, incomingWindow: window, outgoingWindow: 100)
        #expect(try server.feed(.begin(begin)) == ["opened"])
        _ = server.bytes()
        return server
    }

    /// Attaches a link, for which the server uses the handle 7.
    func attach(_ role: AMQP10Role) throws -> AMQP10ClientLink {
        var request: Performative.Attach =
            role == .sender ? .sender(name: "l", to: "q") : .receiver(name: "l", from: "q")
        let link = session.attach(request)
        (request.handle, request.role) = (7, role == .sender ? .receiver : .sender)
        request.initialDeliveryCount = .max
        #expect(try feed(.attach(request)) == ["attached"])
        _ = bytes()
        return link
    }

    /// Passes the bytes to the client in chunks, by default of five bytes, so that every frame spans several reads.
    @discardableResult func feed(_ bytes: [UInt8], chunkSize: Int = 5) throws -> [String] {
        var events: [String] = []
        for start in stride(from: 0, to: bytes.count, by: chunkSize) {
            try Array(bytes[start..<min(bytes.count, start + chunkSize)]).withUnsafeBytes { chunk in
                var rest = chunk
                while let event = try client.nextEvent(from: &rest) { events.append(FakeServer.describe(event)) }
            }
        }
        return events
    }

    @discardableResult func feed(frame: AMQP10Frame, chunkSize: Int = 5) throws -> [String] {
        var writer = ByteWriter()
        writer.write(frame)
        return try feed(writer.take().toArray(), chunkSize: chunkSize)
    }

    @discardableResult func feed(_ performative: Performative) throws -> [String] {
        try feed(frame: .performative(performative, channel: 3))
    }

    @discardableResult func transfer(
        _ id: UInt32?, _ text: String, more: Bool = false, aborted: Bool = false
    ) throws -> [String] {
        var transfer = Transfer(handle: 7)
        (transfer.deliveryID, transfer.hasMore, transfer.isAborted) = (id, more, aborted)
        return try Array(text.utf8).withUnsafeBytes {
            try feed(frame: .transfer(transfer, payload: $0, channel: 3), chunkSize: 1_000)
        }
    }

    @discardableResult func flow(
        received: UInt32 = 0, window: UInt32 = 100, count: UInt32, credit: UInt32, drains: Bool = false
    ) throws -> [String] {
        var flow = Performative.Flow(
            nextIncomingID: received, incomingWindow: window, nextOutgoingID: 0, outgoingWindow: 9)
        var link = Performative.Flow.Link(handle: 7)
        (link.deliveryCount, link.credit, link.drains) = (count, credit, drains)
        flow.link = link
        return try feed(.flow(flow))
    }

    func bytes() -> [UInt8] {
        var bytes: [UInt8] = []
        client.flush { bytes += $0 }
        return bytes
    }

    func writtenFrames() throws -> [String] {
        try bytes().withUnsafeBytes { buffer in
            var (rest, frames) = (buffer, [String]())
            while let size = try AMQP10Frame.size(in: rest) {
                #expect(size <= 512)
                frames.append(describe(try AMQP10Frame(UnsafeRawBufferPointer(rebasing: rest[..<size]))))
                rest = UnsafeRawBufferPointer(rebasing: rest[size...])
            }
            return frames
        }
    }

    private func describe(_ frame: AMQP10Frame) -> String {
        switch frame {
        case .heartbeat: return "heartbeat"
        case .sasl(.initial(let mechanism, let response, _)):
            return "\(mechanism) \(String(decoding: response ?? Bytes()))"
        case .transfer(let transfer, let payload, _):
            transferred += payload
            return "transfer \(transfer.deliveryID.map { "\($0)" } ?? "-")\(transfer.hasMore ? " more" : "")"
        case .performative(.flow(let flow), _):
            guard let link = flow.link else { return "window \(flow.nextIncomingID ?? 0)+\(flow.incomingWindow)" }
            return "credit \(link.deliveryCount ?? 0)+\(link.credit ?? 0)\(link.drains ? " drain" : "")"
        case .performative(.disposition(let range), _): return "\(range.role) settles \(range.first)-\(range.last)"
        case .performative(.detach, _): return "detach"
        case .performative(.end, _): return "end"
        case .performative(.close(let error), _): return "close \(error?.condition ?? "-")"
        default: return "other"
        }
    }

    private static func describe(_ event: AMQP10ClientEvent) -> String {
        switch event {
        case .opened: "opened"
        case .attached: "attached"
        case .flow: "flow"
        case .drained: "drained"
        case .message(let delivery): "\(delivery.id): \(String(decoding: delivery.payload, as: UTF8.self))"
        case .disposition(let range): "outcome \(range.first)-\(range.last)"
        case .detached(_, let error): "detached \(error?.condition ?? "-")"
        case .ended(let error): "ended \(error?.condition ?? "-")"
        case .closed(let error): "closed \(error?.condition ?? "-")"
        }
    }

    func send(_ bytes: [UInt8], on link: AMQP10ClientLink) -> UInt32? {
        bytes.withUnsafeBytes { session.send($0, on: link) }
    }

    /// Expects that `step` makes the client fail and close the connection with this error condition.
    func expectViolation(_ condition: String, _ step: () throws -> Void) throws {
        #expect(throws: AMQP10ClientFailure.self, performing: step)
        #expect(try writtenFrames().last == "close \(condition)")
    }
}

@Suite struct ClientTests {
    @Test(arguments: [
        (AMQP10ClientConfiguration.Authentication.plain(user: "u", password: "p"), "PLAIN \0u\0p"),
        (.anonymous, "ANONYMOUS "), (.external, "EXTERNAL "),
    ])
    func authenticates(_ authentication: AMQP10ClientConfiguration.Authentication, _ expected: String) throws {
        let server = FakeServer(authentication) { _ in }
        #expect(server.bytes() == AMQP10ProtocolHeader.sasl.bytes)
        try server.feed(AMQP10ProtocolHeader.sasl.bytes)
        try server.feed(frame: .sasl(.mechanisms(["EXTERNAL", "PLAIN", "ANONYMOUS"])))
        #expect(try server.writtenFrames() == [expected])
        try server.feed(frame: .sasl(.outcome(.ok)))
        #expect(server.bytes().starts(with: AMQP10ProtocolHeader.amqp.bytes))
    }

    @Test func reportsWhyTheHandshakeFailed() throws {
        #expect(throws: AMQP10ClientFailure.unexpectedHeader(nil)) {
            try FakeServer(.anonymous) { _ in }.feed(Array("AMQP".utf8) + [0, 0, 9, 1])
        }
        #expect(throws: AMQP10ClientFailure.unexpectedHeader(.sasl)) {
            try FakeServer(.withoutSASL) { _ in }.feed(AMQP10ProtocolHeader.sasl.bytes)
        }
        let (unoffered, refused) = (FakeServer(.external) { _ in }, FakeServer(.anonymous) { _ in })
        for server in [unoffered, refused] { try server.feed(AMQP10ProtocolHeader.sasl.bytes) }
        #expect(throws: AMQP10ClientFailure.mechanismNotOffered("EXTERNAL", offered: ["PLAIN"])) {
            try unoffered.feed(frame: .sasl(.mechanisms(["PLAIN"])))
        }
        try refused.feed(frame: .sasl(.mechanisms(["ANONYMOUS"])))
        #expect(throws: AMQP10ClientFailure.authenticationFailed(.authenticationFailed)) {
            try refused.feed(frame: .sasl(.outcome(.authenticationFailed)))
        }
    }

    @Test func sendsWithinCreditAndAnswersADrain() throws {
        let server = try FakeServer.opened()
        let link = try server.attach(.sender)
        #expect(server.send([1], on: link) == nil)
        try server.flow(count: 0, credit: 2)
        #expect((0..<3).map { _ in server.send([1], on: link) } == [0, 1, nil])
        try server.flow(count: 1, credit: 5, drains: true)
        #expect(try server.writtenFrames() == ["transfer 0", "transfer 1", "credit 6+0 drain"])
        let unsettled = Performative.Disposition(role: .receiver, first: 0, last: 1, isSettled: false, state: .accepted)
        #expect(try server.feed(.disposition(unsettled)) == ["outcome 0-1"])
        #expect(try server.writtenFrames() == ["sender settles 0-1"])
    }

    @Test func continuesAMessageWhenTheWindowReopens() throws {
        let server = try FakeServer.opened(window: 2)
        let link = try server.attach(.sender)
        try server.flow(window: 2, count: 0, credit: 9)
        let message = (0..<1_200).map { UInt8(truncatingIfNeeded: $0) }
        #expect(server.send(message, on: link) == 0)
        #expect(try server.writtenFrames() == ["transfer 0 more", "transfer - more"])
        #expect(!server.session.canSend(on: link))
        try server.flow(received: 2, window: 2, count: 1, credit: 8)
        #expect(try server.writtenFrames() == ["transfer -"])
        #expect(server.transferred == message && server.session.canSend(on: link))
    }

    @Test func assemblesMessagesAndSettlesThemInRanges() throws {
        let server = try FakeServer.opened()
        server.session.grant(3, to: try server.attach(.receiver))
        #expect(try server.transfer(.max, "a", more: true) + server.transfer(nil, "b") == ["4294967295: ab"])
        #expect(try server.transfer(0, "c", more: true) + server.transfer(nil, "", aborted: true) == [])
        #expect(try server.transfer(1, "d") == ["1: d"])
        for id in [UInt32.max, 0, 1] { server.session.settle(id, as: .accepted) }
        server.session.settle(2, as: .released)
        #expect(
            try server.writtenFrames() == [
                "credit 4294967295+3", "receiver settles 4294967295-1", "receiver settles 2-2",
            ])
        try server.expectViolation("amqp:link:transfer-limit-exceeded") { try server.transfer(2, "e") }
    }

    @Test func toleratesMessagesThatWereSentBeforeTheCreditWasLowered() throws {
        let server = try FakeServer.opened()
        let link = try server.attach(.receiver)
        for credit: UInt32 in [1, 0] { server.session.grant(credit, to: link) }
        #expect(try server.transfer(0, "a") == ["0: a"])
        try server.expectViolation("amqp:link:transfer-limit-exceeded") { try server.transfer(1, "b") }
    }

    @Test func drainsAReceiver() throws {
        let server = try FakeServer.opened()
        let link = try server.attach(.receiver)
        server.session.grant(5, to: link, drains: true)
        try server.transfer(0, "a")
        #expect(try server.flow(count: 0, credit: 4) == ["flow"])
        #expect(try server.flow(count: 4, credit: 0, drains: true) == ["drained"])
        try server.expectViolation("amqp:link:transfer-limit-exceeded") { try server.transfer(1, "b") }
    }

    @Test(arguments: [true, false]) func reopensOrEnforcesItsIncomingWindow(reopens: Bool) throws {
        let server = try FakeServer.opened { ($0.incomingWindow, $0.reopensWindow) = (2, reopens) }
        server.session.grant(9, to: try server.attach(.receiver))
        for id: UInt32 in 0..<2 { try server.transfer(id, "a") }
        if reopens {
            #expect(try server.writtenFrames().dropFirst() == ["window 0+2", "window 1+2"])
        } else {
            try server.expectViolation("amqp:session:window-violation") { try server.transfer(2, "a") }
        }
    }

    @Test func boundsFramesAndMessages() throws {
        let server = try FakeServer.opened { $0.maximumMessageSize = 3 }
        server.session.grant(9, to: try server.attach(.receiver))
        try server.transfer(0, "ab", more: true)
        try server.expectViolation("amqp:link:message-size-exceeded") { try server.transfer(0, "cd", more: true) }
        let other = try FakeServer.opened()
        try other.expectViolation("amqp:connection:framing-error") { try other.feed([0, 2, 0, 1]) }
    }

    @Test func answersDetachEndAndClose() throws {
        let server = try FakeServer.opened()
        #expect(server.client.heartbeatInterval == .milliseconds(1_500))
        let link = server.session.attach(.sender(name: "l", to: "missing"))
        _ = server.bytes()
        server.client.sendHeartbeat()
        #expect(try server.feed(.attach(.init(name: "l", handle: 7, role: .receiver))) == [])
        #expect(try server.feed(.detach(handle: 7, isClosed: true, AMQP10Error("a"))) == ["detached a"])
        #expect(link.state == .detached)
        #expect(
            try server.feed(.end(AMQP10Error("b"))) + server.feed(.close(AMQP10Error("c"))) == [
                "ended b", "closed c",
            ])
        #expect(try server.writtenFrames() == ["heartbeat", "detach", "end", "close -"])
    }

    @Test func discardsMessagesOfALinkThatItDetaches() throws {
        let server = try FakeServer.opened()
        let link = try server.attach(.receiver)
        server.session.grant(1, to: link)
        server.session.detach(link)
        #expect(
            try server.transfer(0, "a") + server.feed(.detach(handle: 7, isClosed: true, nil)) == ["detached -"])
        #expect(try server.writtenFrames() == ["credit 4294967295+1", "detach"])
        try server.expectViolation("amqp:session:unattached-handle") { try server.transfer(1, "b") }
    }
}
