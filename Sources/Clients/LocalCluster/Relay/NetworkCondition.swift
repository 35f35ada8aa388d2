package import Primitives

/// The cut, delay and loss that the relay applies to one direction.
package struct NetworkCondition: Equatable, Sendable {
    /// Linux's minimum retransmission timeout in milliseconds. It applies unless later segments reveal the loss.
    private static let retransmissionTimeout: UInt64 = 200
    private static let maximumRetransmissions: UInt64 = 6

    package static let cut = NetworkCondition(isCut: true)

    package var isCut = false
    /// In milliseconds.
    package var delay: UInt32 = 0
    /// The maximum deviation from `delay`, in milliseconds.
    package var jitter: UInt32 = 0
    /// The probability that a transmission is lost.
    package var loss = 0.0

    package init(isCut: Bool = false, delay: UInt32 = 0, jitter: UInt32 = 0, loss: Double = 0) {
        self.isCut = isCut
        self.delay = delay
        self.jitter = jitter
        self.loss = loss
    }

    package func combined(with other: NetworkCondition) -> NetworkCondition {
        NetworkCondition(
            isCut: isCut || other.isCut, delay: UInt32(clamping: UInt64(delay) + UInt64(other.delay)),
            jitter: UInt32(clamping: UInt64(jitter) + UInt64(other.jitter)), loss: 1 - (1 - loss) * (1 - other.loss))
    }

    /// Draws a random transit time. TCP retransmits, so each loss adds a delay that doubles each time.
    package func drawDelay(using random: inout SeededRandom) -> Interval {
        let jitterMicroseconds = UInt64(jitter) * 1_000
        let randomDelay = UInt64(delay) * 1_000 + random.next(below: 2 * jitterMicroseconds + 1)
        var result = Interval.microseconds(randomDelay - min(randomDelay, jitterMicroseconds))
        for attempt in 0..<NetworkCondition.maximumRetransmissions {
            guard loss > 0, Double.random(in: 0..<1, using: &random) < loss else { break }
            result = result + .milliseconds(NetworkCondition.retransmissionTimeout << attempt)
        }
        return result
    }

    package func line(for direction: Direction) -> String {
        "\(direction.from) \(direction.to) \(isCut ? "cut" : "open") \(delay) \(jitter) \(loss)\n"
    }

    /// Combines the lines of rule files, and ignores any that `line(for:)` has not written.
    package static func parse(_ text: String) -> [Direction: NetworkCondition] {
        var conditions: [Direction: NetworkCondition] = [:]
        for words in text.split(separator: "\n").map({ $0.split(separator: " ") }) where words.count == 6 {
            guard let from = Int(words[0]), let to = Int(words[1]), let delay = UInt32(words[3]),
                let jitter = UInt32(words[4]), let loss = Double(words[5]), (0...1).contains(loss)
            else { continue }
            let condition = NetworkCondition(isCut: words[2] == "cut", delay: delay, jitter: jitter, loss: loss)
            let direction = Direction(from: from, to: to)
            conditions[direction] = conditions[direction]?.combined(with: condition) ?? condition
        }
        return conditions
    }
}
