package import Primitives

/// Records which requests of a node's latest incarnation were applied, so that none takes effect twice.
///
/// A proposer that gets no answer retries, and another client may have undone the change in between. Retries also
/// reorder requests, so a high-water mark is not enough: each of the last `window` numbers is tracked.
struct AppliedRequests: Hashable, Sendable {
    /// Bounds the distance between the numbers of in-flight requests; see `TopologyRequests`.
    static let window: UInt64 = 4_096
    private static let wordCount = Int(window / 64)

    let incarnation: Incarnation
    /// The highest number applied; zero for none.
    private var newest: UInt64 = 0
    /// A bitmap of the last `window` numbers up to `newest`, indexed by number modulo `window`.
    private var bitmap = [UInt64](repeating: 0, count: wordCount)

    init(_ incarnation: Incarnation) { self.incarnation = incarnation }

    func contains(_ number: UInt64) -> Bool {
        guard number <= newest else { return false }
        // A request older than the window has already been answered.
        return newest - number >= AppliedRequests.window || isSet(number)
    }

    /// - Returns: false if the number was already recorded.
    mutating func insert(_ number: UInt64) -> Bool {
        guard !contains(number) else { return false }
        if number > newest {
            if number - newest >= AppliedRequests.window {
                bitmap = [UInt64](repeating: 0, count: AppliedRequests.wordCount)
            } else {
                for skipped in newest + 1...number { set(skipped, false) }
            }
            newest = number
        }
        set(number, true)
        return true
    }

    private func isSet(_ number: UInt64) -> Bool {
        bitmap[Int(number % AppliedRequests.window / 64)] & (1 << (number % 64)) != 0
    }

    private mutating func set(_ number: UInt64, _ isOn: Bool) {
        let word = Int(number % AppliedRequests.window / 64)
        if isOn { bitmap[word] |= 1 << (number % 64) } else { bitmap[word] &= ~(1 << (number % 64)) }
    }
}

extension AppliedRequests {
    /// u32 incarnation, u64 newest, the words.
    func encode(into writer: inout ByteWriter) {
        writer.write(incarnation.rawValue)
        writer.write(newest)
        for word in bitmap { writer.write(word) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        incarnation = Incarnation(try reader.read())
        newest = try reader.read()
        guard newest <= CounterBound.stored else { throw .invalid("request counter") }
        for index in bitmap.indices { bitmap[index] = try reader.read() }
    }
}

extension TopologyState {
    /// Records a request that is about to be applied.
    /// - Returns: false for a duplicate, or for a request from an earlier incarnation of the node.
    mutating func begin(_ id: TopologyRequestID) -> Bool {
        guard rules.deduplicatesRequests, id != .none else { return true }
        if let knownIncarnation = requests[id.node]?.incarnation, knownIncarnation >= id.incarnation {
            guard knownIncarnation == id.incarnation else { return false }
        } else {
            requests[id.node] = AppliedRequests(id.incarnation)
        }
        return requests[id.node]?.insert(id.counter) ?? false
    }
}

extension Topology {
    /// Bounds the distance between the numbers of one incarnation's in-flight requests. A request at least this far
    /// behind the newest applied one counts as applied.
    package static let requestWindow = AppliedRequests.window

    /// The latest known incarnation of a node. Requests from earlier incarnations are rejected.
    package func newestIncarnation(of node: NodeID) -> Incarnation? {
        [incarnation(of: node), box.state.requests[node]?.incarnation].compactMap { $0 }.max()
    }

    /// Whether a request was applied. Only the latest incarnation of each node is tracked.
    package func hasApplied(_ id: TopologyRequestID) -> Bool {
        guard let requests = box.state.requests[id.node], requests.incarnation == id.incarnation else { return false }
        return requests.contains(id.counter)
    }

    /// Reconstructs the outcomes of applied commands whose answers were lost, without changing the state.
    package func answers(to commands: [TopologyCommand]) -> [TopologyOutcome] {
        zip(commands, dryRun(commands)).map { command, outcome in
            // If the dry run creates the resource, it was deleted after the original command.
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
