package import Primitives

/// Which requests of a node's newest process were applied, so that none takes effect twice.
///
/// A proposer that hears no answer sends its request again, and what it asked for may have been undone by somebody else
/// between the two. Requests may come in another order than they were made, as one of them is lost and sent again: so
/// not the highest number counts, but each of the last `window`.
struct AppliedRequests: Hashable, Sendable {
    /// How far apart the numbers of requests may be that are under way at once; see `TopologyRequests`.
    static let window: UInt64 = 4_096
    private static let wordCount = Int(window / 64)

    /// Of the process.
    let incarnation: Incarnation
    /// The highest number applied; zero for none.
    private var newest: UInt64 = 0
    /// A bit for each of the last `window` numbers up to `newest`, at the number's remainder.
    private var words = [UInt64](repeating: 0, count: wordCount)

    init(_ incarnation: Incarnation) { self.incarnation = incarnation }

    func contains(_ number: UInt64) -> Bool {
        guard number <= newest else { return false }
        // What is so old was answered long ago.
        return newest - number >= AppliedRequests.window || isSet(number)
    }

    /// - Returns: false for a number that was there.
    mutating func insert(_ number: UInt64) -> Bool {
        guard !contains(number) else { return false }
        if number > newest {
            if number - newest >= AppliedRequests.window {
                words = [UInt64](repeating: 0, count: AppliedRequests.wordCount)
            } else {
                for skipped in newest + 1...number { set(skipped, false) }
            }
            newest = number
        }
        set(number, true)
        return true
    }

    private func isSet(_ number: UInt64) -> Bool {
        words[Int(number % AppliedRequests.window / 64)] & (1 << (number % 64)) != 0
    }

    private mutating func set(_ number: UInt64, _ isOn: Bool) {
        let word = Int(number % AppliedRequests.window / 64)
        if isOn { words[word] |= 1 << (number % 64) } else { words[word] &= ~(1 << (number % 64)) }
    }
}

extension AppliedRequests {
    /// u32 incarnation, u64 newest, the words.
    func encode(into writer: inout ByteWriter) {
        writer.write(incarnation.rawValue)
        writer.write(newest)
        for word in words { writer.write(word) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        incarnation = Incarnation(try reader.read())
        newest = try reader.read()
        guard newest <= CounterBound.stored else { throw .invalid("request counter") }
        for place in words.indices { words[place] = try reader.read() }
    }
}

extension TopologyState {
    /// Takes note of a request that is about to be applied.
    /// - Returns: false for one that was applied, or comes from a process that is over.
    mutating func begin(_ id: TopologyRequestID) -> Bool {
        guard featureLevel >= ClusterFeature.singleRequests.level, id != .none else { return true }
        if let known = requests[id.node]?.incarnation, known >= id.incarnation {
            guard known == id.incarnation else { return false }
        } else {
            requests[id.node] = AppliedRequests(id.incarnation)
        }
        return requests[id.node]?.insert(id.counter) ?? false
    }
}

extension Topology {
    /// How far apart the numbers of one process's requests may be that are under way at once. One that is further
    /// behind the newest applied counts as applied.
    package static let requestWindow = AppliedRequests.window

    /// The newest process of a node that the metadata have heard of. What earlier ones ask for is refused.
    package func newestProcess(of node: NodeID) -> Incarnation? {
        [incarnation(of: node), box.state.requests[node]?.incarnation].compactMap { $0 }.max()
    }

    /// Whether a request was applied, as far as the state remembers.
    package func hasApplied(_ id: TopologyRequestID) -> Bool {
        guard let known = box.state.requests[id.node], known.incarnation == id.incarnation else { return false }
        return known.contains(id.counter)
    }

    /// What those are told whose commands were applied before this state, and whose answers were lost. Nothing is
    /// changed.
    package func answers(to commands: [TopologyCommand]) -> [TopologyOutcome] {
        zip(commands, rehearse(commands)).map { command, outcome in
            // It was made, and is gone again.
            switch (command, outcome) {
            case (.declareQueue(let queue), .queue(_, created: true)):
                .notFound(.queue(queue.name, vhost: queue.vhost))
            case (.declareExchange(let exchange), .exchange(_, created: true)):
                .notFound(.exchange(exchange.name, vhost: exchange.vhost))
            default: outcome
            }
        }
    }
}
