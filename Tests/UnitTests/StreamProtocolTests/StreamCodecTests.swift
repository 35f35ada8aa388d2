import Primitives
import StreamProtocol
import Testing

/// Makes random frames of every kind.
private struct FrameGenerator {
    var random: SeededRandom

    mutating func number<Number: FixedWidthInteger>() -> Number {
        Number(truncatingIfNeeded: random.next() >> random.next(below: 64))
    }

    mutating func text() -> String { String("añ€-stream-\0".prefix(Int(random.next(below: 13)))) }

    mutating func list<Item>(_ item: (inout FrameGenerator) -> Item) -> [Item] {
        (0..<random.next(below: 4)).map { _ in item(&self) }
    }

    mutating func texts() -> [String] { list { $0.text() } }
    mutating func properties() -> [StreamProperty] { list { StreamProperty($0.text(), $0.text()) } }
    mutating func code() -> StreamCode { StreamCode(rawValue: number()) }

    mutating func start() -> StreamOffsetSpecification {
        let all: [StreamOffsetSpecification] = [.first, .last, .next, .offset(number()), .timestamp(number())]
        return all[Int(random.next(below: 5))]
    }

    mutating func versions() -> [StreamCommandVersions] {
        list { StreamCommandVersions(key: $0.number(), min: $0.number(), max: $0.number()) }
    }

    mutating func clientFrames() -> [StreamClientFrame] {
        let requests: [StreamClientRequest] = [
            .peerProperties(properties()), .saslHandshake, .saslAuthenticate(mechanism: text(), data: Bytes(text())),
            .open(virtualHost: text()), .close(code(), reason: text()), .exchangeCommandVersions(versions()),
            .declarePublisher(id: number(), reference: text(), stream: text()), .deletePublisher(id: number()),
            .queryPublisherSequence(reference: text(), stream: text()),
            .subscribe(id: number(), stream: text(), start(), credit: number(), properties: properties()),
            .unsubscribe(id: number()), .queryOffset(reference: text(), stream: text()),
            .resolveOffsetSpec(stream: text(), start(), properties: properties()),
            .create(stream: text(), arguments: properties()), .delete(stream: text()), .metadata(streams: texts()),
            .streamStats(stream: text()),
            .createSuperStream(name: text(), partitions: texts(), bindingKeys: texts(), arguments: properties()),
            .deleteSuperStream(name: text()), .route(key: text(), superStream: text()),
            .partitions(superStream: text()),
        ]
        let others: [StreamClientFrame] = [
            .tune(frameMax: number(), heartbeat: number()), .heartbeat,
            .credit(subscription: number(), chunks: number()),
            .storeOffset(reference: text(), stream: text(), offset: number()),
            .consumerUpdated(correlation: number(), code(), start()),
            .consumerUpdated(correlation: number(), code(), nil), .closed(correlation: number(), code()),
        ]
        return others + requests.map { .request(correlation: number(), $0) }
    }

    mutating func serverFrames() -> [StreamServerFrame] {
        let contents: [(StreamKey, StreamResponse.Content)] = [
            (.create, .empty), (.open, .properties(properties())), (.route, .names(texts())),
            (.queryOffset, .number(number())), (.resolveOffsetSpec, .number(number())),
            (.exchangeCommandVersions, .versions(versions())),
            (.streamStats, .statistics(list { StreamResponse.Statistic($0.text(), $0.number()) })),
        ]
        let metadata = StreamMetadata(
            brokers: list { StreamMetadata.Broker(reference: $0.number(), host: $0.text(), port: $0.number()) },
            streams: list {
                StreamMetadata.Stream(name: $0.text(), code: $0.code(), leader: $0.number(), replicas: [$0.number()])
            })
        let others: [StreamServerFrame] = [
            .metadata(correlation: number(), metadata), .tune(frameMax: number(), heartbeat: number()), .heartbeat,
            .publishError(
                publisher: number(), list { StreamServerFrame.PublishError(id: $0.number(), code: $0.code()) }),
            .creditError(code(), subscription: number()), .metadataUpdate(code(), stream: text()),
            .consumerUpdate(correlation: number(), subscription: number(), isActive: random.oneIn(2)),
            .close(correlation: number(), code(), reason: text()),
        ]
        return others
            + contents.map { .response(StreamResponse($0.0, correlation: number(), code: code(), content: $0.1)) }
    }
}

private func encoded(_ write: (inout ByteWriter) -> Void) -> [UInt8] {
    var writer = ByteWriter()
    write(&writer)
    return writer.take().toArray()
}

private func decoded<Value>(_ bytes: [UInt8], _ decode: (StreamFrame) throws -> Value) throws -> Value? {
    try bytes.withUnsafeBytes { try StreamFrame(in: $0, at: 0).map(decode) }
}

@Suite struct StreamCodecTests {
    @Test(arguments: 0..<20 as Range<UInt64>)
    func everyFrameSurvivesARoundTrip(seed: UInt64) throws {
        var generator = FrameGenerator(random: SeededRandom(seed: seed))
        for frame in generator.clientFrames() {
            let bytes = encoded { frame.encode(into: &$0) }
            #expect(try decoded(bytes) { try StreamClientFrame($0) } == frame)
            #expect(try decoded(Array(bytes.dropLast())) { $0.size } == nil)
        }
        for frame in generator.serverFrames() {
            #expect(try decoded(encoded { frame.encode(into: &$0) }) { try StreamServerFrame($0) } == frame)
        }
    }

    @Test func aSubscribeFrameMayLackItsProperties() throws {
        let bytes: [UInt8] = [0, 0, 0, 16, 0, 7, 0, 1, 0, 0, 0, 9, 3, 0, 1, 0x73, 0, 2, 0, 10]
        let request = StreamClientRequest.subscribe(id: 3, stream: "s", .last, credit: 10, properties: [])
        #expect(try decoded(bytes) { try StreamClientFrame($0) } == .request(correlation: 9, request))
    }

    @Test(
        arguments: [
            [0, 0, 0, 3, 0, 23, 0], [0, 0, 0, 4, 0, 99, 0, 1], [0, 0, 0, 4, 0, 23, 0, 2],
            [0, 0, 0, 12, 0, 15, 0, 1, 0, 0, 0, 1, 255, 255, 255, 255],
            [0, 0, 0, 11, 0, 14, 0, 1, 0, 0, 0, 1, 0, 1, 255],
            [0, 0, 0, 10, 0, 14, 0, 1, 0, 0, 0, 1, 255, 254],
        ] as [[UInt8]])
    func aMalformedFrameIsRefused(bytes: [UInt8]) {
        #expect(throws: DecodingFailure.self) { try decoded(bytes) { try StreamClientFrame($0) } }
    }

    @Test(arguments: [nil, "red"] as [String?])
    func publishedEntriesAreReadInPlace(filterValue: String?) throws {
        let bytes = encoded { writer in
            writer.writeStreamPublish(publisher: 7, count: 3, hasFilterValues: filterValue != nil) { writer in
                for size in 0..<3 {
                    writer.writeStreamMessage(id: UInt64(size), filterValue: filterValue) {
                        $0.write([UInt8](repeating: 9, count: size))
                    }
                }
            }
        }
        let entries = try decoded(bytes) { frame in
            var (publish, found) = (try StreamPublishFrame(frame), [[UInt8]]())
            while let entry = try publish.next() {
                #expect(entry.id == UInt64(found.count) && entry.size == found.count && entry.isValid)
                #expect(entry.filterValue.map { String(decoding: $0, as: UTF8.self) } == filterValue)
                found.append(Array(entry.bytes))
            }
            return found
        }
        #expect(entries == [[0, 0, 0, 0], [0, 0, 0, 1, 9], [0, 0, 0, 2, 9, 9]])
    }

    @Test func confirmListsEveryIDOfItsRanges() throws {
        let bytes = encoded { $0.writeStreamConfirm(publisher: 1, ids: [3...5, UInt64.max...UInt64.max, 0...0]) }
        let ids = try decoded(bytes) { frame in
            let confirm = try StreamConfirmFrame(frame)
            return (0..<confirm.count).map { confirm[$0] }
        }
        #expect(ids == [3, 4, 5, .max, 0])
    }

    @Test(arguments: [nil, 77] as [UInt64?])
    func aChunkSurvivesARoundTrip(committedChunk: UInt64?) throws {
        var header = StreamChunkHeader()
        (header.entryCount, header.recordCount, header.timestamp, header.epoch, header.firstOffset) = (1, 2, 3, 4, 5)
        (header.checksum, header.dataLength, header.trailerLength, header.filterLength) = (6, 2, 8, 9)
        let head = encoded { $0.writeStreamDeliverHead(subscription: 4, committedChunk: committedChunk, header) }
        #expect(head.count == (committedChunk == nil ? 9 : 17) + StreamChunkHeader.size)
        let isEqual = try decoded(head + [1, 2]) { frame in
            let deliver = try StreamDeliverFrame(frame)
            return deliver.header == header && deliver.committedChunk == committedChunk
                && Array(deliver.data) == [1, 2]
        }
        #expect(isEqual == true)
    }
}
