import AMQPClient
import NIOCore
import Primitives
import STOMP

/// A STOMP 1.2 connection with just what a load needs. A numbered receipt counts as a confirm.
final class STOMPClient: ClientSocket, LoadConnection, @unchecked Sendable {
    private let parser = STOMPParser()
    /// The beginning of the SEND frames for each route.
    private var heads: [Bytes] = []
    /// The `ack` header and the subscription of the latest message; empty once that is acknowledged.
    private var lastID = ByteWriter()
    private var lastSubscription: UInt64 = 0
    private var subscriptionCount: UInt64 = 0
    private var needsAck = false

    func open(_ address: ClientSettings) async throws {
        parser.version = .v1_2
        try await logIn(at: address) { [self] in
            write(
                .connect,
                [
                    ("accept-version", "1.2"), ("login", address.user), ("passcode", address.password),
                    ("host", address.virtualHost),
                ])
        }
    }

    func prepare(_ destinations: Destinations) {
        heads = destinations.queues.map { queue in
            var writer = ByteWriter()
            writer.writeSTOMP(.send)
            writer.writeSTOMPHeader("destination", "/amq/queue/\(queue)", .v1_2)
            if destinations.isPersistent { writer.writeSTOMPHeader("persistent", "true", .v1_2) }
            return writer.take()
        }
    }

    func subscribe(_ subscriptions: Subscriptions) async throws {
        let options = subscriptions.options
        let mode = options.noAck ? "auto" : options.acknowledgeEvery == 1 ? "client-individual" : "client"
        let prefetch: [(StaticString, String)] = options.noAck ? [] : [("prefetch-count", "\(options.prefetch)")]
        (subscriptionCount, needsAck) = (UInt64(subscriptions.queues.count), !options.noAck)
        for (index, queue) in subscriptions.queues.enumerated() {
            try await sendRequest("SUBSCRIBE") {
                self.write(
                    .subscribe,
                    [("destination", "/amq/queue/\(queue)"), ("id", "\(index)"), ("ack", mode)]
                        + (options.prefetch > 0 ? prefetch : []))
            }
        }
    }

    func close() async -> Bool {
        (try? await sendRequest("DISCONNECT", timeout: .seconds(5)) { self.write(.disconnect, []) }) != nil
    }

    /// Writes a frame without a body, which the server answers with CONNECTED or RECEIPT.
    private func write(_ command: STOMPCommand, _ headers: [(StaticString, String)]) {
        output.writeSTOMP(command)
        for (name, value) in headers { output.writeSTOMPHeader(name, value, command == .connect ? .v1_0 : .v1_2) }
        if command != .connect { output.writeSTOMPHeader("receipt", "request", .v1_2) }
        output.writeSTOMPBody()
    }

    func publish(_ body: UnsafeRawBufferPointer, route: Int, confirm: UInt64?) {
        output.write(heads[route])
        if let confirm { output.writeSTOMPHeader("receipt", number: confirm) }
        output.writeSTOMPBody(body)
        flushSoon()
    }

    /// Acknowledges everything up to the latest message.
    func acknowledge(_ first: UInt64, through last: UInt64) {
        guard !lastID.isEmpty else { return }
        output.writeSTOMP(.ack)
        lastID.withUnsafeBytes { output.writeSTOMPHeader("id", $0, .v1_2) }
        output.writeSTOMPBody()
        lastID.removeAll()
        flushSoon()
    }

    private func handleMessage(_ frame: STOMPFrame) {
        guard let subscription = frame["subscription"]?.decimal, subscription < subscriptionCount else {
            return end("a MESSAGE frame names no subscription")
        }
        // A cumulative ACK covers only one subscription.
        if exchange(&lastSubscription, with: subscription) != subscription { acknowledge(0, through: 0) }
        lastID.removeAll()
        if let id = frame["ack"] {
            lastID.write(id)
        } else if needsAck {
            return end("a MESSAGE frame has no ack header")
        }
        let redelivered = frame["redelivered"]?.equals("true") == true
        onMessage?(Arrival(body: frame.body, subscription: Int(subscription), redelivered: redelivered))
    }

    override func parse(_ bytes: UnsafeRawBufferPointer) -> Int {
        var offset = 0
        var receipts: ClosedRange<UInt64>?
        do throws(STOMPSyntaxError) {
            while channel != nil, let frame = try parser.next(bytes, at: &offset) {
                if frame.command == .message {
                    handleMessage(frame)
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
