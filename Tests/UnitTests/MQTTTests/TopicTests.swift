import MQTT
import Primitives
import Testing

@Suite struct TopicTests {
    /// A simple reference implementation of section 4.7 of MQTT 5.0.
    private func naiveMatch(_ filter: String, _ name: String) -> Bool {
        func match(_ filter: ArraySlice<Substring>, _ name: ArraySlice<Substring>) -> Bool {
            guard let filterLevel = filter.first else { return name.isEmpty }
            if filterLevel == "#" { return true }
            guard let level = name.first, filterLevel == "+" || filterLevel == level else { return false }
            return match(filter.dropFirst(), name.dropFirst())
        }
        func levels(_ text: String) -> [Substring] { text.split(separator: "/", omittingEmptySubsequences: false) }
        if name.hasPrefix("$") && !filter.hasPrefix("$") { return false }
        return match(levels(filter)[...], levels(name)[...])
    }

    private func matches(_ filter: String, _ name: String) -> Bool {
        Bytes(filter).withUnsafeBytes { filter in Bytes(name).withUnsafeBytes { Topic.matches(filter, $0) } }
    }

    @Test(arguments: [
        ("sport/tennis/#", "sport/tennis/player1/ranking", true), ("sport/#", "sport", true),
        ("sport/+", "sport", false), ("sport/+", "sport/", true), ("+/+", "/finance", true), ("/+", "/finance", true),
        ("+", "/finance", false), ("#", "$SYS/a", false), ("+/monitor", "$SYS/monitor", false),
        ("$SYS/#", "$SYS/a", true), ("ACCOUNTS", "Accounts", false),
    ])
    func theExamplesOfTheSpecificationMatch(filter: String, name: String, isMatch: Bool) {
        #expect(matches(filter, name) == isMatch)
        #expect(naiveMatch(filter, name) == isMatch)
    }

    @Test func namesAndFiltersAreValidated() {
        func isName(_ text: String) -> Bool { Bytes(text).withUnsafeBytes { Topic.problem(inName: $0) == nil } }
        func isFilter(_ text: String) -> Bool { Bytes(text).withUnsafeBytes { Topic.problem(inFilter: $0) == nil } }
        let deepest = String(repeating: "/", count: Topic.maxLevels - 1)
        for text in ["/", " ", "a.b/*", "$share", deepest] { #expect(isName(text) && isFilter(text), "\(text)") }
        for text in ["#", "+/a/+/#", "$share/g/#", "$share/g//+"] {
            #expect(!isName(text) && isFilter(text), "\(text)")
        }
        for text in ["", "a#", "#/a", "a/+b", deepest + "/"] { #expect(!isName(text) && !isFilter(text), "\(text)") }
        for text in ["$share/", "$share/g", "$share/g/", "$share//a", "$share/+/a"] { #expect(!isFilter(text)) }
        #expect(Topic.pattern(of: Bytes("$share/g/a/#")) == Bytes("a/#"))
        #expect(Topic.pattern(of: Bytes("$shared/g/a")) == Bytes("$shared/g/a"))
    }

    @Test func routingKeysAreTranslatedAsInRabbitMQ() {
        func name(_ key: String) -> [UInt8]? { Bytes(key).withUnsafeBytes { Topic.name(forRoutingKey: $0) } }
        #expect(Bytes("a/+/b.c/#").withUnsafeBytes { Topic.routingKey(for: $0) } == wire("'a.*.b.c.#"))
        #expect(name("a.*.b/c") == wire("'a/*/b/c"))
        for key in ["", "a.#", "a+b", "a\n", "$SYS.a", "$share.g.a"] { #expect(name(key) == nil, "\(key)") }
    }

    @Test(arguments: [true, false], 0..<8 as Range<UInt64>)
    func topicMapMatchesTheReferenceMatcher(holdsFilters: Bool, seed: UInt64) {
        var random = SeededRandom(seed: seed)
        func path(isFilter: Bool) -> String {
            let words = ["a", "b", "", "$s", "+", "+"].prefix(isFilter ? 6 : 4)
            var levels = (0...random.next(below: 3)).compactMap { _ in words.randomElement(using: &random) }
            if isFilter && random.oneIn(3) { levels[levels.count - 1] = "#" }
            return levels == [""] ? "a" : levels.joined(separator: "/")
        }
        var (map, model) = (TopicMap<Int>(), [String: Int]())
        for step in 0..<200 {
            let (key, query) = (path(isFilter: holdsFilters), path(isFilter: !holdsFilters))
            let value = random.oneIn(2) ? step : nil
            map.update(Bytes(key)) { $0 = value }
            model[key] = value
            var slots = holdsFilters ? [] : map.names(matching: Bytes(query))
            if holdsFilters { Bytes(query).withUnsafeBytes { map.filters(matching: $0, into: &slots) } }
            let expected = model.keys.filter { holdsFilters ? naiveMatch($0, query) : naiveMatch(query, $0) }.sorted()
            #expect(slots.map { String(decoding: map.key(at: $0)) }.sorted() == expected, "\(query)")
            #expect(map.count == model.count && map[Bytes(key)] == value)
            let (filter, name) = holdsFilters ? (key, query) : (query, key)
            #expect(matches(filter, name) == naiveMatch(filter, name), "\(filter) and \(name)")
        }
        for (key, value) in model { #expect(map.update(Bytes(key)) { $0.take() } == value) }
        #expect(map.nodeCount == 1 && map.slots.isEmpty)
    }

    @Test func aLargeMapWithLongLevelsIsIndependentOfItsCopy() {
        let keys = (0..<1_500).map { Bytes("\(String(repeating: "x", count: $0 % 20))\($0)/end") }
        var map = TopicMap<Int>()
        for (number, key) in keys.enumerated() { map.update(key) { $0 = number } }
        let copy = map
        for key in keys.dropFirst(100) { map.update(key) { $0 = nil } }
        #expect(keys.map { copy[$0] } == Array(0..<1_500) && keys.compactMap { map[$0] } == Array(0..<100))
        #expect(Set(copy.names(matching: Bytes("+/end")).map(copy.key)) == Set(keys) && map.nodeCount == 201)
    }

    @Test func aTreeReusesTheSlotsOfRemovedMembers() {
        var tree = TopicTree()
        let kept = Bytes("a").withUnsafeBytes { tree.insert($0) }
        for number in 0..<100 {
            let slot = Bytes("a/\(number)/+").withUnsafeBytes { tree.insert($0) }
            #expect(slot < 4)
            tree.remove(slot)
        }
        #expect(tree.slots == [kept] && tree.nodeCount == 2)
    }
}
