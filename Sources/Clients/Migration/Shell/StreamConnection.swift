import NIOCore
import NIOPosix
import Networking
import Primitives
import StreamLog
import StreamProtocol

struct StreamFailure: Error, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

/// A read-only stream protocol connection to RabbitMQ, with at most one subscription. It reads the socket only on
/// demand, so that a slow Warren applies backpressure. After an error, the owner has to close the connection.
actor StreamConnection {
    enum Delivery {
        case chunk(StreamChunk)
        /// RabbitMQ has sent all chunks that it has, or that the credit allowed.
        case end
    }

    private static let frameLimit = 1 << 30

    private let channel: any Channel
    private let reader: NIOLoopBound<DemandReader>
    private var input = ByteBuffer()
    private var correlation: UInt32 = 0

    init(to address: StreamAddress, tls: TLSClient?) async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let connected = ClientBootstrap(group: loop).connectTimeout(.seconds(3))
            .channelOption(.autoRead, value: false)
            .connect(host: address.host, port: address.port)
        (channel, reader) = try await connected.flatMapThrowing { channel in
            let reader = DemandReader()
            do {
                if let tls { try channel.pipeline.syncOperations.addHandler(tls.handler(for: address.host)) }
                try channel.pipeline.syncOperations.addHandler(reader)
            } catch {
                channel.close(promise: nil)
                throw error
            }
            return (channel, NIOLoopBound(reader, eventLoop: loop))
        }.flatMapErrorThrowing { throw NetworkFailure($0) }.get()
    }

    nonisolated func close() { channel.close(promise: nil) }

    /// The product name keeps the connection out of the list of remaining clients.
    func logIn(user: String, password: String, vhost: String) async throws {
        let properties = [StreamProperty("product", "Warren"), StreamProperty("connection_name", "warren migrate")]
        let login = StreamLogin(properties, credentials: (user, password), virtualHost: vhost)
        send(login.greeting)
        while true {
            guard case .frame(let frame) = try await receive() else { continue }
            if case .response(let response) = frame, try requireSuccess(response).key == .open { return }
            for reply in login.replies(to: frame) { send(reply) }
        }
    }

    // MARK: Requests

    /// Returns a stored offset; nil if there is none.
    func storedOffset(of name: String, in stream: String) async throws -> UInt64? {
        let response = try await require(.queryOffset(reference: name, stream: stream), or: .noOffset)
        return if response.code == .ok, case .number(let offset) = response.content { offset } else { nil }
    }

    /// Returns the highest publishing ID of a reference; nil if there is none.
    func sequence(of name: String, in stream: String) async throws -> UInt64? {
        let response = try await require(.queryPublisherSequence(reference: name, stream: stream))
        return if case .number(let id) = response.content, id > 0 { id } else { nil }
    }

    /// Subscribes. `next` then returns at most `credit` chunks, and an `end`.
    ///
    /// - Returns: false if this node has no running replica of the stream.
    func subscribe(to stream: String, at start: StreamOffsetSpecification, credit: UInt16) async throws -> Bool {
        let request = StreamClientRequest.subscribe(id: 0, stream: stream, start, credit: credit, properties: [])
        guard try await require(request, or: .streamNotAvailable).code == .ok else { return false }
        requestEnd(of: stream)
        return true
    }

    func grant(_ credit: UInt16, for stream: String) {
        send(.credit(subscription: 0, chunks: credit))
        requestEnd(of: stream)
    }

    /// RabbitMQ sends the chunks for new credit before it reads the next request, so any response marks their end.
    private func requestEnd(of stream: String) { send(.request(correlation: 0, .metadata(streams: [stream]))) }

    func next() async throws -> Delivery {
        while true {
            switch try await receive() {
            case .chunk(let chunk): return .chunk(chunk)
            case .frame(.metadata): return .end
            case .frame: continue
            }
        }
    }

    /// Ends the subscription, and drops the chunks in flight.
    func unsubscribe() async throws { try await require(.unsubscribe(id: 0)) }

    @discardableResult
    private func require(_ request: StreamClientRequest, or accepted: StreamCode = .ok) async throws -> StreamResponse {
        correlation &+= 1
        send(.request(correlation: correlation, request))
        while true {
            guard case .frame(.response(let response)) = try await receive(), response.correlation == correlation
            else { continue }
            return response.code == accepted ? response : try requireSuccess(response)
        }
    }

    private func requireSuccess(_ response: StreamResponse) throws -> StreamResponse {
        switch response.code {
        case .ok: return response
        case .authenticationFailure: throw StreamFailure("it refuses the user or the password")
        case .accessRefused, .virtualHostAccessFailure: throw StreamFailure("the user lacks the read permission")
        default: throw StreamFailure("it refuses \(response.key) with code \(response.code.rawValue)")
        }
    }

    // MARK: Frames

    private enum Incoming {
        case chunk(StreamChunk)
        case frame(StreamServerFrame)
    }

    private func send(_ frame: StreamClientFrame) {
        var writer = ByteWriter()
        frame.encode(into: &writer)
        channel.writeAndFlush(writer.withUnsafeBytes { ByteBuffer(bytes: $0) }, promise: nil)
    }

    private func receive() async throws -> Incoming {
        while true {
            guard let (incoming, size) = try input.withUnsafeReadableBytes(StreamConnection.decode) else {
                input.discardReadBytes()
                input.writeImmutableBuffer(
                    try await channel.eventLoop.flatSubmit { [reader] in reader.value.read() }.get())
                continue
            }
            input.moveReaderIndex(forwardBy: size)
            switch incoming {
            case .frame(.heartbeat): continue
            case .frame(.close(_, _, let reason)): throw StreamFailure("it closed the connection: \(reason)")
            case .frame(.metadataUpdate), .frame(.creditError): throw StreamFailure("the stream became unavailable")
            default: return incoming
            }
        }
    }

    private static func decode(_ bytes: UnsafeRawBufferPointer) throws -> (Incoming, size: Int)? {
        guard StreamFrame.size(in: bytes, at: 0) ?? 0 <= frameLimit else {
            throw StreamFailure("it does not speak the stream protocol")
        }
        guard let frame = try StreamFrame(in: bytes, at: 0) else { return nil }
        guard frame.key == .deliver else { return (.frame(try StreamServerFrame(frame)), frame.size) }
        let delivery = try StreamDeliverFrame(frame)
        let header = delivery.header
        guard header.firstOffset <= StreamChunk.offsetLimit else { throw StreamFailure("it sent an invalid offset") }
        var chunk = StreamChunk(
            entries: Bytes(copying: delivery.data), entryCount: Int(header.entryCount),
            recordCount: Int(header.recordCount), checksum: header.checksum)
        chunk.firstOffset = header.firstOffset
        chunk.time = WallTime(milliseconds: UInt64(clamping: header.timestamp))
        return (.chunk(chunk), frame.size)
    }
}

/// Reads from a channel on demand. The channel has `autoRead` turned off.
private final class DemandReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private static let readTimeout = TimeAmount.seconds(30)

    private var context: ChannelHandlerContext?
    private var received = ByteBuffer()
    private var waiter: EventLoopPromise<ByteBuffer>?
    private var failure: NetworkFailure?
    private var eventLoop: (any EventLoop)?

    func read() -> EventLoopFuture<ByteBuffer> {
        guard let eventLoop else { preconditionFailure("the reader is in no pipeline") }
        let promise = eventLoop.makePromise(of: ByteBuffer.self)
        let timer = eventLoop.assumeIsolated().scheduleTask(in: DemandReader.readTimeout) {
            self.fail(.responseTimeout)
        }
        promise.futureResult.whenComplete { _ in timer.cancel() }
        waiter = promise
        fulfillPendingRead()
        return promise.futureResult
    }

    private func fulfillPendingRead() {
        guard waiter != nil else { return }
        if received.readableBytes > 0 {
            let bytes = received
            received = ByteBuffer()
            waiter.take()?.succeed(bytes)
        } else if let failure {
            waiter.take()?.fail(failure)
        } else {
            context?.read()
        }
    }

    private func fail(_ reason: NetworkFailure) {
        failure = failure ?? reason
        fulfillPendingRead()
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        eventLoop = context.eventLoop
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        fail(.closed)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received.writeImmutableBuffer(unwrapInboundIn(data))
    }
    func channelReadComplete(context: ChannelHandlerContext) { fulfillPendingRead() }
    func channelInactive(context: ChannelHandlerContext) { fail(.closed) }
    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(NetworkFailure(error)) }
}
