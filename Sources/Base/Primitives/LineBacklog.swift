/// Lines that wait to be written, in their order and bounded: of those that find no room only the number is kept.
public struct LineBacklog: Sendable {
    /// What is written next.
    public struct Portion: Hashable, Sendable {
        /// Whole lines.
        public var text: [UInt8]
        /// Lines that were left out behind them.
        public var omitted: Int
    }

    private let limit: Int
    private var text: [UInt8] = []
    private var omitted = 0

    /// - Parameter limit: bytes that wait at most.
    public init(limit: Int) { self.limit = limit }

    /// Whether nothing waits.
    public var isEmpty: Bool { text.isEmpty && omitted == 0 }

    /// Adds a line, or counts it. Behind one that was left out all others are until `take`, so that there is one gap.
    public mutating func append(_ line: String) {
        guard omitted == 0, line.utf8.count <= limit - text.count else {
            omitted += 1
            return
        }
        text.append(contentsOf: line.utf8)
    }

    /// Takes everything.
    public mutating func take() -> Portion {
        defer { self = LineBacklog(limit: limit) }
        return Portion(text: text, omitted: omitted)
    }
}
