import Gateway
import Logging
import Primitives
import StreamLog
import StreamProtocol
import Topology

/// Executes the frames of a client that has opened a virtual host, on one gateway channel.
///
/// The frames for one stream are executed one after another, and each sees the effects of those before it.
final class StreamClientSession: AdapterChannel, StreamAdapter {
    /// RabbitMQ's list, in its order, which some clients index.
    private static let commandVersions = [1, 2, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 22, 23, 24, 25, 28, 29, 30, 31]
        .compactMap { StreamKey(rawValue: $0) }
        .map { StreamCommandVersions(key: $0.rawValue, min: 1, max: $0.maxVersion) }

    let channel: GatewayChannel
    /// Retains this session until the channel ends.
    private(set) var streams: StreamChannel!
    let connection: StreamConnection
    let order: FrameOrder
    private var usesDeliverVersion2 = false
    /// The correlation ID of the unanswered ConsumerUpdate of each subscription.
    private var pendingConsumerUpdates: [UInt8: UInt32] = [:]
    private var lastCorrelation: UInt32 = 0

    init(_ channel: GatewayChannel, connection: StreamConnection) {
        self.channel = channel
        self.connection = connection
        let gateway = connection.gatewayConnection.gateway
        order = FrameOrder(byteLimit: gateway.configuration.deferredLimit) { gateway.now }
        streams = StreamChannel(channel, adapter: self)
        channel.adapter = self
    }

    // MARK: Publishing

    func publish(_ frame: StreamFrame, bytes: UnsafeRawBufferPointer) throws(DecodingFailure) {
        let entries = try StreamPublishFrame(frame)
        guard !order.isIdle else { return try publish(entries) }
        let subjects = subjects(ofPublisher: entries.publisher)
        guard order.isBusy(subjects) else { return try publish(entries) }
        order.add(subjects, size: bytes.count) { [self, copy = Bytes(copying: bytes)] _ in
            copy.withUnsafeBytes { bytes in
                do throws(DecodingFailure) {
                    if let frame = try StreamFrame(in: bytes, at: 0) { try publish(try StreamPublishFrame(frame)) }
                } catch {
                    connection.fail(.unknownFrame, "unknown frame", detail: "invalid Publish")
                }
            }
        }
    }

    private func publish(_ frame: StreamPublishFrame) throws(DecodingFailure) {
        var entries = frame
        let publisher = streams.publishers[entries.publisher]
        let code: StreamCode = publisher == nil ? .publisherDoesNotExist : .preconditionFailed
        var errors: [StreamServerFrame.PublishError] = []
        var isIntact = true
        while let entry = try entries.next() {
            // As in RabbitMQ, an invalid sub-batch is refused with the rest of its frame.
            isIntact = isIntact && entry.isValid
            if isIntact, let publisher,
                publisher.publish(
                    entry.bytes, id: entry.id, size: entry.size, records: entry.recordCount,
                    filterValue: entry.filterValue)
            {
                continue
            }
            errors.append(StreamServerFrame.PublishError(id: entry.id, code: code))
        }
        guard !errors.isEmpty else { return }
        publisher?.noteErrors(errors.count)
        for start in stride(from: 0, to: errors.count, by: StreamServerFrame.errorLimit) {
            let part = errors[start...].prefix(StreamServerFrame.errorLimit)
            connection.send(.publishError(publisher: entries.publisher, Array(part)))
        }
    }

    func confirm(_ ids: [ClosedRange<UInt64>], of publisher: UInt8) {
        connection.reply { $0.writeStreamConfirm(publisher: publisher, ids: ids) }
    }

    // MARK: Order

    private func subjects(ofPublisher id: UInt8) -> [FrameOrder.Subject] {
        order.subjects(of: .publisher(id), stream: streams.publishers[id]?.stream.name)
    }

    private func subjects(ofSubscription id: UInt8) -> [FrameOrder.Subject] {
        order.subjects(of: .subscription(id), stream: streams.subscriptions[id]?.stream.name)
    }

    /// Returns nil for a request that belongs to the handshake.
    private func subjects(of request: StreamClientRequest) -> [FrameOrder.Subject]? {
        switch request {
        case .peerProperties, .saslHandshake, .saslAuthenticate, .open, .close: nil
        case .exchangeCommandVersions: []
        case .declarePublisher(let id, _, let stream): [.publisher(id), .stream(stream)]
        case .deletePublisher(let id): subjects(ofPublisher: id)
        case .subscribe(let id, let stream, _, _, _): [.subscription(id), .stream(stream)]
        case .unsubscribe(let id): subjects(ofSubscription: id)
        case .queryPublisherSequence(_, let stream), .queryOffset(_, let stream), .resolveOffsetSpec(let stream, _, _),
            .streamStats(let stream):
            [.stream(stream)]
        case .create(let stream, _), .delete(let stream): [.metadata, .stream(stream)]
        case .createSuperStream(_, let partitions, _, _): [.metadata] + partitions.map { .stream($0) }
        case .metadata, .deleteSuperStream, .route, .partitions: [.metadata]
        }
    }

    /// Holds a frame's ticket, and returns the callback that passes its result to `answer` and releases the ticket.
    func holdTicket<Value>(_ ticket: FrameOrder.Ticket, _ answer: @escaping Operations.Answer<Value>)
        -> Operations.Answer<Value>
    {
        let finish: Operations.Answer<Value> = { [self] result in
            guard !ticket.isFinished else { return }
            answer(result)
            order.finish(ticket)
            connection.ticketFinished()
        }
        ticket.refuse = { finish(.failure($0)) }
        connection.gatewayConnection.markDirty()
        return finish
    }

    /// Answers the requests whose stream has no leader.
    ///
    /// - Returns: whether the next tick is needed.
    func tick(now: Instant) -> Bool {
        for ticket in order.running where !ticket.isFinished {
            // A change of the metadata does not need the stream's leader.
            let stream = ticket.subjects.contains(.metadata) ? nil : ticket.stream
            if let refusal = streams.reasonToGiveUp(onRequestTo: stream, since: ticket.start) {
                ticket.refuse?(refusal)
            }
        }
        return streams.tick(now: now) || !order.isIdle
    }

    // MARK: Other frames

    /// - Returns: false if the frame belongs to the handshake.
    func execute(_ frame: StreamClientFrame, size: Int) -> Bool {
        switch frame {
        case .request(let correlation, let request):
            guard let subjects = subjects(of: request) else { return false }
            order.add(subjects, size: size) { [self] ticket in
                streams.sendBatches()
                execute(request, Responder(key: request.key, correlation: correlation, ticket: ticket, session: self))
            }
        case .credit(let id, let chunks):
            if order.isIdle {
                addCredit(chunks, to: id)
            } else {
                order.add([.subscription(id)], size: size) { [self] _ in addCredit(chunks, to: id) }
            }
        case .storeOffset(let reference, let stream, let offset):
            order.add([.stream(stream)], size: size) { [self] ticket in
                let answer: Operations.Answer<Void> = holdTicket(ticket) { [connection] result in
                    guard case .failure(let refusal) = result else { return }
                    connection.gatewayConnection.log("offset not stored: \(refusal.text)", level: .debug)
                }
                streams.storeOffset(
                    offset, of: reference, in: stream, streams.operations { !ticket.isFinished }, answer)
            }
        case .consumerUpdated(let correlation, _, let start):
            guard let id = pendingConsumerUpdates.first(where: { $0.value == correlation })?.key else { break }
            pendingConsumerUpdates[id] = nil
            // Order the answer after the client's earlier StoreOffset frames for the stream.
            order.add(subjects(ofSubscription: id), size: size) { [subscription = streams.subscriptions[id]] _ in
                subscription?.activityAcknowledged(from: start.map(StreamPosition.init))
            }
        case .tune, .heartbeat, .closed: return false
        }
        return true
    }

    private func addCredit(_ chunks: UInt16, to id: UInt8) {
        streams.subscriptions[id]?.addCredit(chunks)
            ?? connection.send(.creditError(.subscriptionDoesNotExist, subscription: id))
    }

    private func execute(_ request: StreamClientRequest, _ responder: Responder) {
        let operations = streams.operations { [ticket = responder.ticket] in !ticket.isFinished }
        switch request {
        case .exchangeCommandVersions(let versions):
            usesDeliverVersion2 = versions.contains { $0.key == StreamKey.deliver.rawValue && $0.max >= 2 }
            responder.send(.ok, .versions(StreamClientSession.commandVersions))
        case .declarePublisher(let id, let reference, let stream):
            streams.declarePublisher(id, reference: reference, stream: stream, operations, responder.deferredReply())
        case .deletePublisher(let id):
            guard let publisher = streams.publishers[id] else {
                responder.send(.publisherDoesNotExist)
                break
            }
            // The publisher is removed even if its stream cannot confirm the last messages.
            let answer: Operations.Answer<Void> = holdTicket(responder.ticket) { [self] _ in
                streams.remove(publisher)
                responder.send(.ok)
            }
            streams.whenConfirmed(publisher) { answer(.success(())) }
        case .subscribe(let id, _, _, _, _) where streams.subscriptions[id] != nil:
            responder.send(.subscriptionAlreadyExists)
        case .subscribe(let id, let stream, let start, let credit, let properties):
            pendingConsumerUpdates[id] = nil
            var request = ChunkSubscription.Request(
                id: id, stream: stream, position: StreamPosition(start), credit: Int(credit))
            request.apply(properties)
            streams.subscribe(request, operations, responder.deferredReply())
        case .unsubscribe(let id):
            let subscription = streams.subscriptions[id]
            if let subscription { streams.unsubscribe(subscription) }
            responder.send(subscription == nil ? .subscriptionDoesNotExist : .ok)
        case .create(let stream, let arguments):
            operations.declareStream(stream, arguments: queueArguments(arguments), responder.deferredCreateReply())
        case .delete(let stream): operations.deleteStream(stream, responder.deferredReply())
        case .metadata(let names): describe(names, operations, responder)
        case .createSuperStream(let name, let partitions, let keys, let arguments):
            operations.declareSuperStream(
                name, partitions: partitions, bindingKeys: keys, arguments: queueArguments(arguments),
                responder.deferredCreateReply())
        case .deleteSuperStream(let name): operations.deleteSuperStream(name, responder.deferredReply())
        case .route(let key, let name): operations.route(key, in: name, responder.deferredReply { (.ok, .names($0)) })
        case .partitions(let name): operations.partitions(of: name, responder.deferredReply { (.ok, .names($0)) })
        default: query(request, operations, responder)
        }
    }

    private func query(_ request: StreamClientRequest, _ operations: Operations, _ responder: Responder) {
        func runRead<Value>(
            _ stream: String, _ answer: @escaping Operations.Answer<Value>,
            _ operation: @escaping (@escaping Operations.Answer<Value>) -> Void
        ) {
            operations.withStream(stream, .read, answer) { [self] record throws(Refusal) in
                try streams.checkAvailable(record)
                operation(answer)
            }
        }
        switch request {
        case .queryPublisherSequence(let reference, let stream):
            runRead(stream, responder.deferredReply { (sequence: UInt64?) in (.ok, .number(sequence ?? 0)) }) {
                operations.publisherSequence(of: reference, in: stream, $0)
            }
        case .queryOffset(let reference, let stream):
            runRead(
                stream,
                responder.deferredReply { (offset: UInt64?) in (offset == nil ? .noOffset : .ok, .number(offset ?? 0)) }
            ) { operations.storedOffset(of: reference, in: stream, $0) }
        case .resolveOffsetSpec(let stream, let start, _):
            runRead(stream, responder.deferredReply { (offset: UInt64) in (.ok, .number(offset)) }) { answer in
                operations.resolve(StreamPosition(start), in: stream) { answer($0.map(\.offset)) }
            }
        case .streamStats(let stream):
            runRead(stream, responder.deferredReply { (status: StreamStatus) in (.ok, .statistics(status.statistics)) })
            {
                operations.streamStatus(stream, $0)
            }
        default: break
        }
    }

    /// Any node serves any stream, so this node names itself as the leader and as the replica of each.
    private func describe(_ names: [String], _ operations: Operations, _ responder: Responder) {
        let answer: Operations.Answer<[Refusal?]> = holdTicket(responder.ticket) { [connection] result in
            let refusals = (try? result.get()) ?? names.map { _ in Refusal.noMetadata }
            let streams = zip(names, refusals).map { name, refusal in
                StreamMetadata.Stream(
                    name: name, code: refusal.map(StreamCode.init) ?? .ok,
                    leader: refusal == nil ? 0 : StreamMetadata.Stream.noLeader, replicas: refusal == nil ? [0] : [])
            }
            let (host, port) = connection.advertised
            let node = StreamMetadata.Broker(reference: 0, host: host, port: UInt32(clamping: port))
            let metadata = StreamMetadata(brokers: [node], streams: streams)
            connection.send(.metadata(correlation: responder.correlation, metadata))
        }
        operations.findStreams(names, answer)
    }

    // MARK: Events

    func deliver(_ chunk: StreamChunk, to subscription: UInt8, newestChunk: UInt64) {
        connection.output.bytes.writeStreamDeliverHead(
            subscription: subscription, committedChunk: usesDeliverVersion2 ? newestChunk : nil,
            StreamChunkHeader(chunk))
        connection.output.write(chunk.data, 0..<chunk.data.count)
    }

    func activityChanged(of subscription: UInt8, isActive: Bool) {
        lastCorrelation &+= 1
        pendingConsumerUpdates[subscription] = lastCorrelation
        connection.send(.consumerUpdate(correlation: lastCorrelation, subscription: subscription, isActive: isActive))
    }

    func streamEnded(_ name: String, reason: String) {
        connection.gatewayConnection.log("publishers and subscriptions of stream '\(name)' removed: \(reason)")
        connection.send(.metadataUpdate(.streamNotAvailable, stream: name))
    }

    func fail(_ refusal: Refusal) { connection.fail(StreamCode(refusal), refusal.text) }

    /// The channel's `Publisher` is not used; confirms come through `confirm`.
    func confirmsAreDue() {}
}
