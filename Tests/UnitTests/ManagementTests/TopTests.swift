import Foundation
import ManagementClient
import ManagementFormat
import Testing

/// The screen of `warren top`.
@Suite struct TopTests {
    private func queue(_ name: String, in: Int64?, out: Int64 = 0, ready: Int64 = 0, unacked: Int64 = 0) -> JSON {
        var members: [String: JSON] = [
            "name": .string(name), "vhost": "/", "leader": "a", "messages_ready": .integer(ready),
            "messages_unacknowledged": .integer(unacked),
        ]
        if let count = `in` { members["message_stats"] = ["publish": .integer(count), "deliver_get": .integer(out)] }
        return .object(members)
    }

    private func sample(_ queues: [JSON], at time: Double, node: JSON = "a", sent: Int64 = 0) -> TopSample {
        TopSample(
            overview: [
                "cluster_name": "local", "node": node, "object_totals": ["connections": .integer(4)],
                "message_stats": [
                    "publish_details": ["rate": .number(250.2)], "deliver_get_details": ["rate": .integer(10)],
                ],
            ],
            nodes: [
                [
                    "name": "a", "running": true, "mem_used": .integer(300 << 20), "disk_free": .integer(5 << 30),
                    "disk_free_alarm": true,
                    "cluster_links": [["name": "b", "send_bytes": .integer(sent), "recv_bytes": .integer(0)]],
                ],
                ["name": "b", "running": false],
            ], queues: queues, time: time)
    }

    private func words(_ line: TopView.Line) -> [Substring] { line.text.split(separator: " ") }

    /// The names of the queues in order.
    private func names(_ view: TopView) -> [Substring] {
        let lines = view.lines(width: 200, height: 100)
        guard let heading = lines.lastIndex(where: \.isHeading) else { return [] }
        return lines[(heading + 1)...].compactMap { words($0).last }
    }

    @Test func showsRatesBetweenTwoSamples() {
        var view = TopView()
        view.update(sample([queue("q", in: 1_000, out: 5, ready: 7, unacked: 2)], at: 10))
        #expect(words(view.lines(width: 200, height: 100)[7]) == ["7", "2", "a", "q"])
        view.update(sample([queue("q", in: 1_500, out: 25, ready: 7, unacked: 2)], at: 12, sent: 4_096))
        let lines = view.lines(width: 200, height: 100)
        #expect(
            lines[0].text
                == "local as a sees it: 2 nodes, 1 queue, 4 connections, in 250, out 10 messages/s")
        #expect(lines[2].isHeading && words(lines[2]).first == "state")
        #expect(words(lines[3]) == ["up", "1", "300", "MiB", "5", "GiB", "a", "disk", "alarm"])
        #expect(words(lines[4]) == ["down", "0", "0", "B", "2", "KiB", "b"])
        #expect(lines[6].isHeading && words(lines[6]).last == "queue")
        #expect(words(lines[7]) == ["7", "2", "250", "10", "a", "q"])
    }

    @Test func showsParkedMessagesAfterTheName() {
        var view = TopView()
        view.update(sample([["name": "q", "leader": "a", "messages_dlx": .integer(3)]], at: 10))
        #expect(view.lines(width: 200, height: 100)[7].text.hasSuffix("q  (3 parked)"))
    }

    @Test func ratesUseOnlySamplesFromTheSameNode() {
        var view = TopView()
        view.update(sample([queue("q", in: 10)], at: 1))
        view.update(sample([queue("q", in: 99)], at: 2, node: "b"))
        #expect(words(view.lines(width: 200, height: 100)[7]) == ["0", "0", "a", "q"])
        // A restarted node's counters begin at zero again.
        view.update(sample([queue("q", in: 5)], at: 3, node: "b"))
        #expect(words(view.lines(width: 200, height: 100)[7]) == ["0", "0", "0", "a", "q"])
    }

    @Test func sortsByTheSelectedOrder() {
        var view = TopView()
        view.update(sample([queue("b", in: 0), queue("a", in: 0), queue("c", in: 0)], at: 1))
        view.update(
            sample(
                [
                    queue("b", in: 0, ready: 5), queue("a", in: 0, ready: 1, unacked: 8),
                    queue("c", in: 100, out: 9, ready: 5),
                ], at: 2))
        #expect(names(view) == ["c", "a", "b"])
        view.order = view.order.next
        #expect(view.order == .ready && names(view) == ["b", "c", "a"])
        view.order = view.order.next
        #expect(view.order == .unacked && names(view) == ["a", "b", "c"])
        view.order = view.order.next
        #expect(view.order == .name && names(view) == ["a", "b", "c"])
        #expect(view.order.next == .rate)
    }

    @Test func fitsTheScreen() {
        var view = TopView(order: .name)
        #expect(view.lines(width: 5, height: 3, keys: "q quit").map(\.text) == ["q qui"])
        view.update(sample((0..<50).map { queue("queue-\($0)", in: 0) }, at: 1))
        for height in 0...20 {
            let lines = view.lines(width: 40, height: height, keys: "q quit")
            #expect(lines.count == height && lines.allSatisfy { $0.text.count <= 40 })
            #expect(height == 0 || lines.last?.text == "q quit")
        }
        view.lastError = "no node answers"
        #expect(view.lines(width: 40, height: 20, keys: "q quit").last?.text == "no node answers")
    }
}
