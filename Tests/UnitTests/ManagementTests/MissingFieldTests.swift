import ManagementClient
import ManagementFormat
import Testing

/// What the command line shows when a node omits fields, or sends fields and values of another release.
@Suite struct MissingFieldTests {
    private func lastRow(_ table: String) -> [Substring] {
        table.split(separator: "\n").last?.split(separator: " ") ?? []
    }

    @Test(arguments: [nil, JSON.null, "many", .number(1e30)])
    func aNumberThatIsMissingOrUnreadableIsAQuestionMark(value: JSON?) {
        var fields: [String: JSON] = ["name": "q", "members": ["a", "b", "c"], "state": "running"]
        for name in ["messages", "messages_ready", "messages_unacknowledged", "consumers", "disk_bytes"] {
            fields[name] = value
        }
        let queue = QueueSummary(json: .object(fields))
        #expect(queue.messages_ready == nil && queue.online == nil)
        #expect(lastRow(QueueListing.table([queue])) == ["q", "?", "?", "?", "running"])
        #expect(lastRow(StreamListing.table([queue], LocalClock())) == ["q", "?", "?", "running"])
    }

    @Test func aZeroThatTheNodeSentIsShown() {
        let queue = QueueSummary(json: ["name": "q", "members": ["a"], "online": [], "consumers": .integer(0)])
        #expect(lastRow(QueueListing.table([queue])) == ["q", "0/1", "?", "?", "0"])
    }

    @Test func lastKnownCountsAreMarked() {
        let queue = QueueSummary(
            json: ["name": "q", "messages": .integer(5), "messages_ready": .integer(5), "counts_stale": true])
        #expect(lastRow(QueueListing.table([queue])) == ["q", "5", "?", "?", "last", "known"])
        #expect(QueueListing.contents(of: queue) == "5 ready (last known)")
    }

    @Test func aStreamWithoutOffsetsIsNotCalledEmpty() {
        let failure = #expect(throws: ManagementFailure.self) { try ([:] as JSON).decoded(as: StreamOffsets.self) }
        #expect(failure?.description == "unexpected answer: the number 'first_offset' is missing")
    }

    @Test func anUnreadableElementOfATypedAnswerIsNotSkipped() {
        let page: JSON = ["items": [["topic": "t"]], "matching": .integer(1)]
        let failure = #expect(throws: ManagementFailure.self) {
            try page.decoded(as: MQTTPage<RetainedMessageView>.self)
        }
        #expect(failure?.description == "unexpected answer: the number 'qos' is missing")
    }

    /// Release 0.5.0 sends neither `drained` nor `others_stopping`.
    @Test func aStopReportOfThePreviousReleaseIsRead() throws {
        let groups: JSON = ["metadata": true, "queue_count": .integer(2), "queues": []]
        let answer: JSON = ["obstacles": ["catching_up": groups], "unreachable": []]
        let report: StopReport = try answer.decoded()
        #expect(report.drained.isEmpty && !report.others_stopping)
        #expect(report.lines == ["the cluster's metadata, 2 queues: other members cannot take over yet"])
    }

    @Test func aStoredOffsetMayBeAnyNumber() throws {
        let sent = StreamOffsets(first: 0, next: 1, stored: [.init(name: "c", offset: .max, lag: 0)])
        let answer = try #require(JSON(text: JSON(of: sent).description))
        #expect(try answer.decoded(as: StreamOffsets.self).offsets.map(\.name) == ["c"])
    }

    @Test func aMissingNumberWithinTextIsAQuestionMark() {
        let nodes: [JSON] = [["name": "a", "running": true, "rejoining": ["queues": .integer(22)]]]
        var view = TopView()
        view.update(TopSample(overview: ["cluster_name": "c", "node": "a"], nodes: nodes, queues: [], time: 1))
        let lines = view.lines(width: 200, height: 50).map(\.text)
        #expect(lines[0] == "c as a sees it: 1 node, 0 queues, ? connections, in ?, out ? messages/s")
        #expect(lines[3].hasPrefix("rejoining ?/22 "))
        let stream = QueueSummary(json: ["state": "running", "missing_messages": ["a": .integer(4)]])
        #expect(StreamListing.table([stream], LocalClock()).hasSuffix(" messages missing on 1 of ? replicas"))
    }

    @Test func unknownFieldsAndValuesPassThrough() {
        let nodes: [JSON] = [["name": "a", "running": true, "state": "dozing", "new": ["x": true]]]
        let queues: [JSON] = [["name": "q", "type": "ring", "state": "dozing", "leader": "a", "new": .null]]
        let faults: JSON = [["node": "a", "kind": "new", "new": true]]
        let report = ClusterReport(overview: ["configuration_faults": faults], nodes: nodes, queues: queues)
        #expect(report.isHealthy && report.text.contains(" ring ") && report.text.contains(" dozing"))
        #expect(report.json["nodes"] == .array(nodes) && report.json["queues"] == .array(queues))
        #expect(report.json["configuration_faults"] == faults)
    }

    @Test func aListenerWithoutAPortDoesNotHideTheOthers() {
        let overview = ClusterOverview(json: ["node": "a", "listeners": [["node": "a"], ["port": .integer(5_672)]]])
        #expect(overview.node == "a" && overview.listeners?.map(\.port) == [5_672])
    }

    /// A number that is declared non-optional would make the whole object unreadable.
    @Test func everyNumberIsOptional() {
        #expect(QueueSummary(json: ["name": "q"]).name == "q")
        let node = NodeStatus(json: ["name": "a", "cluster_links": [[:]], "rejoining": [:]])
        #expect(node.name == "a" && node.cluster_links?.count == 1 && node.rejoining != nil)
        let overview = ClusterOverview(
            json: ["node": "a", "unstarted_links": [:], "mqtt_stores": [[:]], "configuration_faults": [[:]]])
        #expect(overview.node == "a" && overview.mqtt_stores?.count == 1 && overview.configuration_faults?.count == 1)
    }
}
