import AMQPClient
import NIOCore
import Primitives
import STOMP

/// A STOMP 1.2 connection with just what a load needs. A numbered receipt counts as a confirm.
final class STOMPClient: ClientSocket, PublisherConnection, @unchecked Sendable {
    var onMessage: ((STOMPFrame) -> Void)?
    /// The beginning of the SEND frames for each route of a publisher.
    var heads: [Bytes] = []

    private let parser = STOMPParser()

    private override init(on eventLoop: any EventLoop) {
        super.init(on: eventLoop)
        parser.version = .v1_2
    }

    static func connect(_ settings: ClientSettings, on eventLoop: any EventLoop) async throws -> STOMPClient {
        let client = STOMPClient(on: eventLoop)
        do {
            try await client.openSocket(to: settings)
            try await client.request(
                .connect,
                [
                    ("accept-version", "1.2"), ("login", settings.user), ("passcode", settings.password),
                    ("host", settings.virtualHost),
                ])
        } catch {
            throw BenchError.setupFailed("cannot connect with STOMP to \(settings.host):\(settings.port): \(error)")
        }
        return client
    }

    /// Sends a frame without a body, and waits for its CONNECTED or RECEIPT. One request may be pending at a time.
    ///
    /// - Throws: `setupFailed`.
    func request(
        _ command: STOMPCommand, _ headers: [(StaticString, String)], timeout: TimeAmount = .seconds(30)
    ) async throws {
        try await sendRequest("\(command.name)", timeout: timeout) { [self] in
            output.writeSTOMP(command)
            for (name, value) in headers { output.writeSTOMPHeader(name, value, command == .connect ? .v1_0 : .v1_2) }
            if command != .connect { output.writeSTOMPHeader("receipt", "request", .v1_2) }
            output.writeSTOMPBody()
        }
    }

    /// Disconnects in an orderly way, without calling `onClose`.
    func close() async {
        try? await eventLoop.submit { self.onClose = nil }.get()
        try? await request(.disconnect, [], timeout: .seconds(5))
        try? await eventLoop.submit { self.end("the client closed the connection") }.get()
    }

    override func didEnd(_ reason: String) {
        removeCallbacks()
        onMessage = nil
    }

    // MARK: Output

    /// Returns the part of a SEND frame that all messages for an existing queue share.
    static func head(toQueue queue: String, isPersistent: Bool) -> Bytes {
        var writer = ByteWriter()
        writer.writeSTOMP(.send)
        writer.writeSTOMPHeader("destination", "/amq/queue/\(queue)", .v1_2)
        if isPersistent { writer.writeSTOMPHeader("persistent", "true", .v1_2) }
        return writer.take()
    }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        output.write(heads[route])
        if let confirm { output.writeSTOMPHeader("receipt", number: confirm) }
        output.writeSTOMPBody(body)
        flushSoon()
    }

    func acknowledge(_ id: UnsafeRawBufferPointer) {
        output.writeSTOMP(.ack)
        output.writeSTOMPHeader("id", id, .v1_2)
        output.writeSTOMPBody()
        flushSoon()
    }

    // MARK: Input

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var offset = 0
        var receipts: ClosedRange<UInt64>?
        do throws(STOMPSyntaxError) {
            while channel != nil, let frame = try parser.next(bytes, at: &offset) {
                if frame.command == .message {
                    onMessage?(frame)
                } else if frame.command == .error {
                    let detail = String(decoding: frame.body.prefix { $0 != 10 }, as: UTF8.self)
                    end("\(frame.string("message") ?? "ERROR"): \(detail)")
                } else if let number = frame["receipt-id"]?.decimal {
                    if let run = receipts, run.upperBound + 1 == number {
                        receipts = run.lowerBound...number
                    } else {
                        if let receipts { onConfirms?(receipts, true) }
                        receipts = number...number
                    }
                } else {
                    completeRequest()
                }
            }
        } catch {
            end(error.text)
        }
        if let receipts { onConfirms?(receipts, true) }
        return offset
    }
}
