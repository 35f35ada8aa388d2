import Discovery
import PeerLink
import Testing

/// Simulated nodes. Each has a one-letter name, which is also its host name.
private struct Network {
    var searches: [String: ClusterSearch] = [:]
    private var processes: UInt64 = 0

    init(_ names: String) { for name in names { start("\(name)") } }

    static func address(_ host: String) -> PeerAddress { PeerAddress(host: host, port: 1) }

    mutating func start(_ host: String, name: String? = nil, record: DiscoveryRecord? = nil) {
        processes += 1
        searches[host] = ClusterSearch(DiscoveryReport(name: name ?? host, process: processes, record: record), size: 3)
    }

    func record(_ host: String) -> DiscoveryRecord? { searches[host]?.report.record }

    @discardableResult
    mutating func round(_ host: String, dns: String, silent: String = "") -> ClusterSearch.Decision? {
        let listed = dns.map { Network.address("\($0)") }
        var answers: [PeerAddress: DiscoveryReport] = [:]
        for address in listed + (searches[host]?.knownAddresses ?? []) where !silent.contains(address.host) {
            answers[address] = searches[address.host].flatMap { DiscoveryReport(text: $0.report.text) }
        }
        return searches[host]?.decide(listed: listed, answers: answers)
    }

    mutating func converge(_ hosts: String, dns: String) {
        for _ in 0..<4 { for host in hosts { round("\(host)", dns: dns) } }
    }
}

/// A linear congruential generator, so that a failure can be repeated.
private struct Generator: RandomNumberGenerator {
    var state: UInt64

    mutating func next() -> UInt64 {
        state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
        return state ^ (state >> 32)
    }
}

struct ClusterSearchTests {
    @Test func formsAClusterWithNumbersInTheOrderOfNames() {
        var network = Network("abc")
        network.converge("cab", dns: "bca")
        for (host, number) in [("a", UInt16(1)), ("b", 2), ("c", 3)] {
            #expect(network.record(host)?.stage == .agreed)
            #expect(network.record(host)?.number(of: host) == number)
        }
    }

    @Test func waitDecisionsStateTheirReason() {
        var network = Network("abcd")
        #expect(network.round("a", dns: "ab") == .wait("DNS shows 2 nodes, and a new cluster needs exactly 3"))
        #expect(network.round("a", dns: "abcd") == .wait("DNS shows 4 nodes, and a new cluster needs exactly 3"))
        #expect(network.round("a", dns: "bcd") == .wait("DNS does not show this node"))
        #expect(network.round("a", dns: "abc") == .wait("b, c must also find exactly a, b, c in DNS"))
        network.start("c", name: "a")
        #expect(network.round("a", dns: "abc") == .wait("several nodes are named a; give each its own node.name"))
        #expect(network.record("a") == nil)
    }

    @Test func neverAgreesOnTwoMemberListsUnderChangingDNS() {
        var formed = 0
        for seed in 0..<UInt64(200) {
            var generator = Generator(state: seed)
            let hosts = ["a", "b", "c", "d", "e"]
            var network = Network(hosts.joined())
            var views = ["a": "abc", "b": "abc", "c": "abc", "d": "cde", "e": "cde"]
            for _ in 0..<60 {
                let host = hosts[Int.random(in: 0..<5, using: &generator)]
                let other = hosts.shuffled(using: &generator)
                switch Int.random(in: 0..<20, using: &generator) {
                case 0: network.start(host, record: network.record(host))
                case 1: views[host] = other.prefix(3).joined()
                case 2...7: views["c"] = views["c"] == "abc" ? "cde" : "abc"
                default: network.round(host, dns: views[host] ?? "", silent: generator.next() % 4 == 0 ? other[0] : "")
                }
            }
            let lists = Set(hosts.compactMap { network.record($0) }.filter { $0.stage != .promised }.map(\.founders))
            #expect(lists.count <= 1, "seed \(seed)")
            formed += lists.count
        }
        #expect(formed > 20)
    }

    @Test func aNodeThatHasSeenAClusterNeverFormsAnother() {
        var network = Network("abcdef")
        network.converge("abc", dns: "abc")
        #expect(network.round("d", dns: "ad") == .wait("a, b, c are still forming the cluster"))
        network.converge("def", dns: "def")
        #expect(["d", "e", "f"].allSatisfy { network.record($0) == nil })
    }

    @Test func joinsAFormedClusterAndKeepsItsNumberWithoutItsDisk() throws {
        var network = Network("abcd")
        network.converge("abc", dns: "abc")
        var formed = try #require(network.record("a"))
        formed.stage = .formed
        network.start("a", record: formed)
        network.start("b")
        network.converge("bd", dns: "abd")
        #expect(network.record("b")?.number(of: "b") == 2)
        #expect(network.record("d")?.members.keys.sorted() == ["a", "b", "c", "d"])
        #expect(network.record("d")?.number(of: "d") == 14_463)
    }

    @Test func restartsWithoutDNSAndFollowsNewAddresses() throws {
        var network = Network("abcxyz")
        network.converge("abc", dns: "abc")
        network.converge("xyz", dns: "xyz")
        let record = try #require(network.record("a"))
        network.start("a", record: record)
        #expect(network.round("a", dns: "", silent: "abc") == .start(record))
        #expect(network.round("a", dns: "xyz") == .start(record))
        network.start("m", record: network.record("b"))
        network.round("a", dns: "am", silent: "b")
        #expect(network.record("a")?.members["b"] == Network.address("m"))
    }

    @Test func trackerNamesOnlyTheNodesOfAnotherCluster() throws {
        var network = Network("abcdxyz")
        network.converge("abc", dns: "abc")
        network.converge("xyz", dns: "xyz")
        let tracker = MemberTracker(try #require(network.searches["a"]).report)
        #expect(tracker.foreignNodes(among: network.searches.values.map(\.report)) == ["x", "y", "z"])
    }

    @Test func aTruncatedRecordIsNotRead() throws {
        var network = Network("abc")
        network.converge("abc", dns: "abc")
        let record = try #require(network.record("a"))
        #expect(DiscoveryRecord(text: record.text) == record)
        for length in 0..<record.text.count - 1 {
            #expect(DiscoveryRecord(text: String(record.text.prefix(length))) == nil)
        }
    }

    @Test func trackerFollowsAMovedMemberAndDropsARemovedOne() throws {
        var network = Network("abc")
        network.converge("abc", dns: "abc")
        var tracker = MemberTracker(try #require(network.searches["a"]).report)
        let answers = [Network.address("m"): try #require(network.searches["b"]).report]
        tracker.update(answers: answers, members: [1, 2, 3])
        #expect(tracker.report.record?.members == ["a": "a", "b": "m", "c": "c"].mapValues(Network.address))
        tracker.update(answers: answers, members: [1, 2])
        #expect(tracker.report.record?.members == ["a": Network.address("a"), "b": Network.address("m")])
    }
}
