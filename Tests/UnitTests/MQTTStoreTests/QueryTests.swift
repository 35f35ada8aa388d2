import MQTT
import MQTTStore
import Primitives
import Testing

@Suite struct QueryTests {
    private let store = TestStore()

    init() {
        store.connect("b1", 1, will: Will(message("w", "bye")), to: subscription("$share/g/none"))
        store.connect("b2", 2, to: subscription("t/#"))
        store.connect("a", 3, to: subscription("t/1"))
        for topic in ["t/1", "t/2"] { store.publish(message(topic, topic, retain: true)) }
    }

    @Test func sessionsAreSelectedInPages() {
        func select(_ change: (inout SessionSelection) -> Void) -> String {
            var selection = SessionSelection()
            change(&selection)
            guard case .sessions(let page, let matching)? = store.answer(.sessions(selection)) else { return "" }
            return page.map { String(decoding: $0.clientID) }.joined(separator: " ") + " of \(matching)"
        }
        #expect(select { $0.limit = 1 } == "a of 3")
        #expect(select { ($0.prefix, $0.after) = (Bytes("b"), Bytes("b1")) } == "b2 of 2")
        #expect(select { $0.order = .mostMessages } == "b2 a b1 of 3")
        store.connect("c", 4, to: subscription("large"))
        store.publish(message("large", String(repeating: "x", count: 100)))
        #expect(select { ($0.order, $0.limit) = (.mostBytes, 2) } == "c b2 of 4")
        #expect(select { ($0.prefix, $0.isExact) = (Bytes("b"), true) } == " of 0")
    }

    @Test func retainedMessagesAreListedOldestFirstForEachFilter() {
        store.wait(seconds: 2)
        guard case .retained(let matches, let page)? = store.answer(.retained([Bytes("t/2"), Bytes("#")])) else {
            Issue.record("the query has no answer")
            return
        }
        #expect(matches.map(\.filter) == [1, 0, 1])
        #expect(page.messages.compactMap { $0?.content.payload } == ["t/1", "t/2", "t/2"].map { Bytes($0) })
        #expect(page.messages.allSatisfy { $0?.age == 2_000 })
    }

    @Test(arguments: [MQTTStoreQuery.messages([1, 2, 3]), .export(ExportCursor())])
    func readerReportsEntriesThatItStillNeeds(query: MQTTStoreQuery) {
        var reader = MQTTStoreReader(store.machine, time: store.time) { _ in nil }
        let answer = reader.answer(query)
        #expect(answer == nil)
        #expect(reader.missing == store.machine.queues.messages.messages(after: 0).map(\.index))
    }

    @Test func aStoreOfVersion1AnswersInTheFormatsOfVersion1() throws {
        let first = TestStore(rules: nil)
        first.connect("a", 1)
        let tags = try [MQTTStoreQuery.summary, .sessions(SessionSelection())].map { query in
            let answer = try #require(first.answer(query))
            return written { MQTTStoreEvent.answer(id: 1, answer).encode(into: &$0) }[2]
        }
        #expect(tags == [5, 6])
    }

    @Test func incrementalSearchFindsMessagesRetainedAtItsStart() {
        for number in 0..<50 { store.publish(message("many/\(number)/x", "x", retain: true)) }
        let filters = [Bytes("many/+/x"), Bytes("#")]
        guard case .retained(let expected, _)? = store.answer(.retained(filters)) else { return #expect(Bool(false)) }
        var (search, steps) = (RetainedSearch(filters, in: store.machine), 0)
        while !search.isFinished {
            _ = search.proceed(limit: 10)
            store.publish(message("many/\(steps)/x", "", retain: true))
            steps += 1
        }
        var reader = MQTTStoreReader(store.machine, time: store.time, content: store.content)
        guard case .retained(let matches, _) = reader.answer(search) else { return #expect(Bool(false)) }
        #expect(matches == expected && matches.count == 102 && steps > 20)
    }

    @Test func requestsAndEventsRoundTrip() throws {
        var exact = SessionSelection()
        (exact.prefix, exact.isExact) = (Bytes("b1"), true)
        let queries: [MQTTStoreQuery] = [
            .hasSession(clientID: Bytes("a")), .retained([Bytes("#")]), .messages([2, 9]), .summary, .sessions(exact),
            .export(ExportCursor()),
        ]
        let requests: [MQTTStoreRequest] = [
            .attach(answeredThrough: 1, filterVersion: 2), .commands(firstSequence: 3, answeredThrough: 2, Bytes("x")),
        ]
        for request in requests + queries.map({ .query(id: 1, $0) }) {
            let bytes = written { request.encode(into: &$0) }
            let decoded = try bytes.decode { r throws(DecodingFailure) in try MQTTStoreRequest(decoding: &r, in: bytes)
            }
            #expect(decoded == request)
        }
        let outcomes: [MQTTStoreOutcome] = [
            .done, .notFound, .quotaExceeded, .gone, .connected(connection: 1, isPresent: true), .superseded(stamp: 2),
            .subscribed(filterVersion: 3, retainedThrough: 4), .recorded(session: 5, serial: 6), .removed(count: 7),
            .removedPart(count: 8, rest: 9),
        ]
        var events: [MQTTStoreEvent] = [
            .detached(leader: nil), .detached(leader: NodeID(2)), .attached(lastStamp: 1, connections: [2, 3]),
            .filtersAreReplaced, .filter(Bytes("#"), .kept), .filtersAreCurrent(version: 4),
            .resumed(connection: 1, [subscription("t", 0x2E, id: 5)]), .closed(connection: 1, .deleted),
            .message(message("t", "x")), .progress(connection: 1, number: 2),
            .keep(id: 1, message("t", "x")), .kept(id: 1), .forget(id: 1), .closed(connection: 1, .blocked),
            .delivery(MQTTStoreDelivery(to: 1, number: 2, store.items("a")[0], position: 3, isDuplicate: true, age: 4)),
        ]
        events += outcomes.map { .outcome(sequence: 1, $0) }
        events += try queries.map { .answer(id: 1, try #require(store.answer($0))) }
        let first = TestStore(rules: nil)
        first.connect("b1", 1, to: subscription("$share/g/none"))
        events += try queries.map { .answer(id: 1, try #require(first.answer($0))) }
        var reader = MQTTStoreReader(store.machine, time: store.time, content: store.content) { $0.id == 2 }
        let withReference = reader.answer(.messages([2, 3]))
        events.append(.answer(id: 1, try #require(withReference)))
        for event in events {
            let bytes = written { event.encode(into: &$0) }
            let decoded = try bytes.decode { r throws(DecodingFailure) in try MQTTStoreEvent(decoding: &r, in: bytes) }
            #expect(decoded == event)
        }
    }
}
