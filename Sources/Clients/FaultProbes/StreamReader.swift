import AMQPClient
import Bench
import NIOCore

/// Reads a stream from its first message over either protocol. After a lost connection it resumes on the next node, at
/// the offset after the last one that it received. It lives on its event loop.
final class StreamReader: @unchecked Sendable {
    /// Nil until the first message has arrived.
    private var nextOffset: UInt64?
    let probeClient: any ProbeClient

    var onStart: () -> Void = {}
    /// Called with the offset and the body of each message.
    var onMessage: (UInt64, UnsafeRawBufferPointer) -> Void = { _, _ in }

    init(stream: String, probeClient: AMQPProbeClient, prefetch: UInt16) {
        self.probeClient = probeClient
        probeClient.onOpen = { channel in
            probeClient.consume(stream, options: .stream(from: self.nextOffset), prefetch: prefetch) { delivery in
                guard let offset = delivery.streamOffset else {
                    return probeClient.fail("a delivery from \(stream) has no x-stream-offset header")
                }
                self.received(delivery.body, at: offset)
                channel.ack(delivery.deliveryTag)
            } started: {
                self.onStart()
            }
        }
    }

    init(stream: String, probeClient: StreamProbeClient) {
        self.probeClient = probeClient
        probeClient.onOpen = { client in
            client.onMessage = { self.received($2, at: $1) }
            client.subscribe(0, to: stream, from: self.nextOffset) { self.onStart() }
        }
    }

    private func received(_ body: UnsafeRawBufferPointer, at offset: UInt64) {
        nextOffset = offset &+ 1
        onMessage(offset, body)
    }
}
