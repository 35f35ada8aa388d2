import AMQP
import Primitives

/// A queue with random bindings to a topic and a headers exchange. It matches messages without the broker's code.
struct RoutedQueue {
    static let topicExchange = "amq.topic"
    static let headersExchange = "amq.headers"

    let reader: QueueReader
    private let patterns: [[String]]
    private let headers: [(name: StaticString, value: String)]
    private let needsAllHeaders: Bool

    init(_ name: String, _ random: inout SeededRandom) {
        reader = QueueReader(name)
        patterns = (0..<2).map { _ in (0...random.next(below: 3)).map { _ in random.pick("a", "b", "*", "#") } }
        headers = [("colour", random.pick("x", "y")), ("size", random.pick("x", "y"))]
        needsAllHeaders = random.oneIn(2)
    }

    static func randomWords(_ random: inout SeededRandom) -> [String] {
        (0..<random.next(below: 5)).map { _ in random.pick("a", "b", "c") }
    }

    static func randomHeaders(_ random: inout SeededRandom) -> [(name: StaticString, value: String)] {
        [("colour", random.pick("x", "y")), ("size", random.pick("x", "y"))].filter { _ in !random.oneIn(4) }
    }

    var declarations: [Method] {
        var arguments: FieldTable = ["x-match": .string(needsAllHeaders ? "all" : "any")]
        for (name, value) in headers { arguments["\(name)"] = .string(value) }
        return [reader.declaration(), reader.binding(to: Self.headersExchange, arguments: arguments)]
            + patterns.map { reader.binding(to: Self.topicExchange, key: $0.joined(separator: ".")) }
    }

    func matches(words: [String]) -> Bool { patterns.contains { Self.matches($0[...], words[...]) } }

    func matches(headers messageHeaders: [(name: StaticString, value: String)]) -> Bool {
        let matchCount = headers.count { name, value in
            messageHeaders.contains { "\($0.name)" == "\(name)" && $0.value == value }
        }
        return matchCount >= (needsAllHeaders ? headers.count : 1)
    }

    private static func matches(_ pattern: ArraySlice<String>, _ words: ArraySlice<String>) -> Bool {
        guard let first = pattern.first else { return words.isEmpty }
        if first == "#" { return (0...words.count).contains { matches(pattern.dropFirst(), words.dropFirst($0)) } }
        return !words.isEmpty && (first == "*" || first == words.first)
            && matches(pattern.dropFirst(), words.dropFirst())
    }
}
