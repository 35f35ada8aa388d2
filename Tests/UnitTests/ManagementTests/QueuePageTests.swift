import Foundation
import ManagementClient
import ManagementFormat
import Testing

/// Pages of queues and their history, in `warren top` and `warren status`.
@Suite struct QueuePageTests {
    /// - Parameter values: oldest first; nil for a time without a sample.
    private func details(_ values: [Int64?], step: Int64 = 30) -> JSON {
        var samples: [JSON] = []
        for (index, value) in values.enumerated() {
            guard let value else { continue }
            samples.insert(["sample": .integer(value), "timestamp": .integer(Int64(index) * step * 1_000)], at: 0)
        }
        return ["samples": .array(samples)]
    }

    private func queue(_ number: Int) -> JSON {
        ["name": .string("q\(number)"), "vhost": "/", "leader": "a", "messages_details": details([0, 7])]
    }

    private let nodes: [JSON] = [["name": "a", "running": true]]
    private var overview: JSON { ["queue_totals": ["messages_details": details([0, 70], step: 15)]] }

    /// A view of 100 queues, with the page that a screen of this height requests.
    private func view(height: Int) -> TopView {
        var view = TopView(order: .name)
        let all = (0..<100).map(queue)
        view.update(TopSample(overview: overview, nodes: nodes, queues: all, time: 1))
        let request = view.pageRequest(height: height)
        let page = QueuePage(Array(all.prefix(request.size)), paging: request)
        view.update(TopSample(overview: overview, nodes: nodes, queues: all, page: page, time: 2))
        return view
    }

    @Test func sparklineScalesFromZeroToTheMaximum() {
        #expect(Sparkline(details([0, 1, 300, nil, 700]), step: 30)?.text(width: 6) == " ▁▂▄ █")
        #expect(Sparkline(details([700, 0, 0]), step: 30)?.text(width: 2) == "▁▁")
        #expect(Sparkline(details(Array(repeating: 5, count: 50)), step: 30)?.text().count == 20)
        #expect(Sparkline(["rate": .number(1)], step: 30) == nil)
    }

    @Test func statusShowsNoTrendsUntilThereAreTwoSamples() {
        func hasTrends(_ details: JSON) -> Bool {
            ClusterReport(overview: ["queue_totals": ["messages_details": details]], nodes: nodes, queues: [])
                .text.split(separator: "\n").contains { $0.hasSuffix("highest") }
        }
        #expect(!hasTrends(details([], step: 15)))
        #expect(!hasTrends(details([0], step: 15)))
        #expect(hasTrends(details([0, 0], step: 15)))
    }

    @Test func aCounterIsShownAsItsRate() throws {
        let line = try #require(Sparkline(details([0, 300, nil, 420, 30, 30]), step: 30, isCounter: true))
        let expected: [Double?] = [nil, 10, nil, 2, nil, 0]
        #expect(Array(line.values.suffix(6)) == expected)
    }

    @Test(arguments: [8, 12, 17, 18, 24, 60]) func topRequestsAPageThatFillsTheScreen(height: Int) {
        let view = view(height: height)
        let lines = view.lines(width: 80, height: height, keys: "keys").map(\.text)
        #expect(
            lines.count == height
                && lines.count(where: { $0.contains(" q") }) == view.pageRequest(height: height).size + 2)
        #expect(lines[0].contains("100 queues") && lines[3].contains(" 100 "))
        #expect(lines.contains { $0.hasPrefix("messages") && $0.hasSuffix("▁█  70") } == (height >= 18))
    }

    @Test func aNarrowScreenKeepsNamesAndTheNewestMinutes() {
        let view = view(height: 12)
        func ends(_ width: Int) -> [String] { view.lines(width: width, height: 12).map(\.text)[5...6].map { $0 } }
        #expect(ends(200)[0].hasSuffix("last 10 min") && ends(200)[1].hasSuffix("▁█"))
        #expect(ends(70)[0].hasSuffix("last 6 min") && ends(70)[1].hasSuffix("▁█"))
        #expect(ends(60)[0].hasSuffix("queue") && ends(60)[1].hasSuffix("q0"))
    }

    @Test func leaderHostIsOmittedIfNodeNamesAreUnique() {
        func leader(among names: [String]) -> Substring? {
            let queues: [JSON] = [["name": "q", "leader": .string(names[0])]]
            let page = QueuePage(queues, paging: QueuePage.Paging(number: 1, size: 1))
            var view = TopView()
            view.update(
                TopSample(
                    overview: [:], nodes: names.map { ["name": .string($0)] }, queues: queues, page: page, time: 1))
            return view.lines(width: 80, height: 24).last?.text.split(separator: " ").first { $0 != "?" }
        }
        #expect(leader(among: ["a@one", "b@two"]) == "a" && leader(among: ["a@one", "a@two"]) == "a@one")
    }

    @Test func keystrokesChangeThePage() {
        var view = view(height: 17)
        var keys = TopKeys()
        var numbers: [Int] = []
        for typed in ["p", "n", "\u{1b}[C", "\u{1b}[6~", "\u{1b}OD", "G", " ", "\u{1b}[1;5G", "\u{1b}g", "nns"] {
            for byte in typed.utf8 { if let command = keys.handle(byte) { view.handle(command, height: 17) } }
            numbers.append(view.pageRequest(height: 17).number)
        }
        #expect(numbers == [1, 2, 3, 4, 3, 10, 10, 10, 1, 1])
        #expect(view.keys(height: 17) == "q quit   s sort (by rate)   n p page 1 of 10   g G first, last")
        #expect(view.keys(height: 200) == "q quit   s sort (by rate)")
    }

    @Test func statusShowsOnePageButChecksAllQueues() {
        let all: [JSON] = (0..<4).map(queue) + [["name": "orphan"]]
        let page = QueuePage(Array(all[2..<4]), paging: QueuePage.Paging(number: 2, size: 2))
        let report = ClusterReport(overview: overview, nodes: nodes, queues: all, page: page)
        #expect(!report.isHealthy && report.verdict == "1 without a leader: orphan")
        let lines = report.text.split(separator: "\n")
        #expect(lines.filter { $0.hasSuffix("▁█") }.map { String($0.prefix(2)) } == ["q2", "q3"])
        #expect(lines.contains("page 2 of 3, of 5 queues; --page shows another"))
        #expect(report.json["queue_count"]?.integer == 5 && report.json["page_count"]?.integer == 3)
    }

    @Test func topRequestsOnlyOnePage() async throws {
        let leaders = #"{"queues":10000,"leaders":{"a":10000},"without_leader":[]}"#
        let node = try await ScriptedNode(bodies: ["{}", "[]", leaders, #"{"items":[]}"#])
        let addresses = try #require(NodeAddress.list("127.0.0.1:\(node.port)"))
        let client = ManagementClient(nodes: addresses, user: "guest", password: "guest")
        let sample = try? await TopSample(client, QueuePage.Paging(number: 999, size: 40, order: .ready), clock: .now)
        let requests = try await node.requests
        try await node.stop()
        #expect(sample != nil && requests.count == 4)
        #expect(requests.last?.hasPrefix("GET /api/queues?page=250&page_size=40&") == true)
        #expect(requests.last?.contains("&most=messages_ready ") == true)
    }
}
