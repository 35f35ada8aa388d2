import Gateway
import Logging
import Primitives
import StreamLog
import StreamProtocol
import Topology

/// Executes the frames of a client that has opened a virtual host, on one gateway channel.
///
/// Requests are executed one after another, and each sees the effects of all frames before it.
final class StreamClientSession: AdapterChannel, StreamAdapter {
    /// RabbitMQ's list, in its order, which some clients index.
    private static let commandVersions = [1, 2, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 22, 23, 24, 25, 28, 29, 30, 31]
        .compactMap { StreamKey(rawValue: $0) }
        .map { StreamCommandVersions(key: $0.rawValue, min: 1, max: $0.maxVersion) }

    let channel: GatewayChannel
    /// It holds this session until the channel ends.
    private(set) var streams: StreamChannel!
    private let connection: StreamConnection
    private var usesDeliverVersion2 = false
    /// The correlation ID of the unanswered ConsumerUpdate of each subscription.
    private var updates: [UInt8: UInt32] = [:]
    private var lastCorrelation: UInt32 = 0

    init(_ channel: GatewayChannel, connection: StreamConnection) {
        (self.channel, self.connection) = (channel, connection)
        streams = StreamChannel(channel, adapter: self)
        channel.adapter = self
    }

    // MARK: Publishing

    func publish(_ frame: StreamFrame) throws(DecodingFailure) {
        var entries = try StreamPublishFrame(frame)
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

    // MARK: Other frames

    /// - Returns: false if the frame belongs to the handshake.
    func execute(_ frame: StreamClientFrame) -> Bool {
        switch frame {
        case .request(let correlation, let request):
            streams.sendBatches()
            return execute(request, Responder(request.key, correlation, connection))
        case .credit(let id, let chunks):
            streams.subscriptions[id]?.addCredit(chunks)
                ?? connection.send(.creditError(.subscriptionDoesNotExist, subscription: id))
        case .storeOffset(let reference, let stream, let offset):
            connection.begin()
            streams.storeOffset(offset, of: reference, in: stream) { [connection] result in
                if case .failure(let refusal) = result {
                    connection.gateway.log("offset not stored: \(refusal.text)", level: .debug)
                }
                connection.finish()
            }
        case .consumerUpdated(let correlation, _, let start):
            guard let id = updates.first(where: { $0.value == correlation })?.key else { break }
            updates[id] = nil
            streams.subscriptions[id]?.activityAcknowledged(from: start.map(StreamPosition.init))
        case .tune, .heartbeat, .closed: return false
        }
        return true
    }

    private func execute(_ request: StreamClientRequest, _ responder: Responder) -> Bool {
        let operations = streams.operations
        switch request {
        case .exchangeCommandVersions(let versions):
            usesDeliverVersion2 = versions.contains { $0.key == StreamKey.deliver.rawValue && $0.max >= 2 }
            responder.send(.ok, .versions(StreamClientSession.commandVersions))
        case .declarePublisher(let id, let reference, let stream):
            streams.declarePublisher(id, reference: reference, stream: stream, responder.later())
        case .deletePublisher(let id):
            guard let publisher = streams.publishers[id] else {
                responder.send(.publisherDoesNotExist)
                break
            }
            let answer = responder.later()
            streams.delete(publisher) { answer(.success(())) }
        case .subscribe(let id, _, _, _, _) where streams.subscriptions[id] != nil:
            responder.send(.subscriptionAlreadyExists)
        case .subscribe(let id, let stream, let start, let credit, let properties):
            updates[id] = nil
            var request = ChunkSubscription.Request(
                id: id, stream: stream, position: StreamPosition(start), credit: Int(credit))
            request.apply(properties)
            streams.subscribe(request, responder.later())
        case .unsubscribe(let id):
            let subscription = streams.subscriptions[id]
            if let subscription { streams.unsubscribe(subscription) }
            responder.send(subscription == nil ? .subscriptionDoesNotExist : .ok)
        case .create(let stream, let arguments):
            operations.declareStream(stream, arguments: queueArguments(arguments), responder.laterCreated())
        case .delete(let stream): operations.deleteStream(stream, responder.later())
        case .metadata(let names): describe(names, responder.correlation)
        case .createSuperStream(let name, let partitions, let keys, let arguments):
            operations.declareSuperStream(
                name, partitions: partitions, bindingKeys: keys, arguments: queueArguments(arguments),
                responder.laterCreated())
        case .deleteSuperStream(let name): operations.deleteSuperStream(name, responder.later())
        case .route(let key, let name): operations.route(key, in: name, responder.later { (.ok, .names($0)) })
        case .partitions(let name): operations.partitions(of: name, responder.later { (.ok, .names($0)) })
        default: return query(request, operations, responder)
        }
        return true
    }

    private func query(_ request: StreamClientRequest, _ operations: Operations, _ responder: Responder) -> Bool {
        func ask<Value>(
            _ stream: String, _ answer: @escaping Operations.Answer<Value>,
            _ question: @escaping (@escaping Operations.Answer<Value>) -> Void
        ) {
            operations.withStream(stream, .read, answer) { _ in question(answer) }
        }
        switch request {
        case .queryPublisherSequence(let reference, let stream):
            ask(stream, responder.later { (sequence: UInt64?) in (.ok, .number(sequence ?? 0)) }) {
                operations.publisherSequence(of: reference, in: stream, $0)
            }
        case .queryOffset(let reference, let stream):
            ask(
                stream, responder.later { (offset: UInt64?) in (offset == nil ? .noOffset : .ok, .number(offset ?? 0)) }
            ) { operations.storedOffset(of: reference, in: stream, $0) }
        case .resolveOffsetSpec(let stream, let start, _):
            ask(stream, responder.later { (offset: UInt64) in (.ok, .number(offset)) }) { answer in
                operations.resolve(StreamPosition(start), in: stream) { answer($0.map(\.offset)) }
            }
        case .streamStats(let stream):
            ask(stream, responder.later { (status: StreamStatus) in (.ok, .statistics(status.statistics)) }) {
                operations.streamStatus(stream, $0)
            }
        default: return false
        }
        return true
    }

    /// Any node serves any stream, so this node names itself as the leader and as the replica of each.
    private func describe(_ names: [String], _ correlation: UInt32) {
        connection.begin()
        streams.operations.findStreams(names) { [connection] result in
            let refusals = (try? result.get()) ?? names.map { _ in Refusal.noMetadata }
            let streams = zip(names, refusals).map { name, refusal in
                StreamMetadata.Stream(
                    name: name, code: refusal.map(StreamCode.init) ?? .ok,
                    leader: refusal == nil ? 0 : StreamMetadata.Stream.noLeader, replicas: refusal == nil ? [0] : [])
            }
            let (host, port) = connection.advertised
            let node = StreamMetadata.Broker(reference: 0, host: host, port: UInt32(clamping: port))
            connection.finish(.metadata(correlation: correlation, StreamMetadata(brokers: [node], streams: streams)))
        }
    }

    // MARK: Events

    func deliver(_ chunk: StreamChunk, to subscription: UInt8, newestChunk: UInt64) {
        connection.output.bytes.writeStreamDeliverHead(
            subscription: subscription, committedChunk: usesDeliverVersion2 ? newestChunk : nil,
            StreamChunkHeader(chunk))
        connection.output.writeWhileFlushing(chunk.data)
    }

    func activityChanged(of subscription: UInt8, isActive: Bool) {
        lastCorrelation &+= 1
        updates[subscription] = lastCorrelation
        connection.send(.consumerUpdate(correlation: lastCorrelation, subscription: subscription, isActive: isActive))
    }

    func streamEnded(_ name: String, reason: String) {
        connection.gateway.log("publishers and subscriptions of stream '\(name)' removed: \(reason)")
        connection.send(.metadataUpdate(.streamNotAvailable, stream: name))
    }

    func fail(_ refusal: Refusal) { connection.fail(StreamCode(refusal), refusal.text) }

    /// The channel's `Publisher` is not used; confirms come through `confirm`.
    func confirmsAreDue() {}
}

/// Sends the response to one request.
private struct Responder {
    let key: StreamKey
    let correlation: UInt32
    let connection: StreamConnection

    init(_ key: StreamKey, _ correlation: UInt32, _ connection: StreamConnection) {
        (self.key, self.correlation, self.connection) = (key, correlation, connection)
    }

    func send(_ code: StreamCode, _ content: StreamResponse.Content? = nil) {
        connection.send(.response(StreamResponse(key, correlation: correlation, code: code, content: content)))
    }

    /// Holds the following frames back, and returns the callback that responds and releases them.
    func later<Value>(
        _ response: @escaping (Value) -> (StreamCode, StreamResponse.Content?)
    ) -> Operations.Answer<Value> {
        connection.begin()
        return { result in
            switch result.map(response) {
            case .success(let (code, content)): send(code, content)
            case .failure(let refusal):
                // A response has no text, so the reason is only in the log.
                let code = StreamCode(refusal)
                connection.gateway.log(
                    "\(key) refused: \(refusal.text)", level: code == .streamDoesNotExist ? .debug : .info)
                send(code)
            }
            connection.finish()
        }
    }

    func later() -> Operations.Answer<Void> { later { (_: Void) in (.ok, nil) } }

    func laterCreated() -> Operations.Answer<Bool> { later { $0 ? (.ok, nil) : (.streamAlreadyExists, nil) } }
}
