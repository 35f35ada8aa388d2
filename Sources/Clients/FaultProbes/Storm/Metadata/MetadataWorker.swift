import AMQPClient
import Bench
import Primitives

/// Makes and unmakes one piece of metadata, each time through another node, and sees whether it stays as the last step
/// left it. Steps are taken in order. When nobody can say whether one will still take effect, another object of a new
/// name takes the place.
actor MetadataWorker {
    /// When a node does not answer for so long, others are asked what became of the step. A command that the node then
    /// repeats for itself finds what was done meanwhile.
    private static let stepTimeout = Interval.milliseconds(500)
    private static let setupSeconds: UInt64 = 15

    private let nodes: StormNodes
    private let subjects: @Sendable (String) -> any StormSubject
    private let id: String
    private var random: SeededRandom
    /// The one that was asked last.
    private var node: Int

    private var subject: any StormSubject
    private var predecessors: [any StormSubject] = []
    private var register: StormRegister
    private var makings: UInt64 = 0
    /// What fails after it is not tried again.
    private var deadline = Instant.distantFuture
    private var isOver = false
    private var rounds: Task<Void, Never>?

    /// - Parameters:
    ///   - subjects: what to make, by the name that it gets.
    ///   - id: unique; names begin with it.
    ///   - node: where to begin, from 1.
    init(
        nodes: StormNodes, subjects: @escaping @Sendable (String) -> any StormSubject, id: String, node: Int,
        seed: UInt64, start: Instant
    ) {
        self.nodes = nodes
        self.subjects = subjects
        self.id = id
        self.node = node
        random = SeededRandom(seed: seed)
        let first = subjects("\(id)-0")
        subject = first
        register = StormRegister(name: first.name, start: start)
    }

    /// Makes the first object, and goes on by itself until `finish`.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func start() async throws {
        deadline = .now() + .seconds(Self.setupSeconds)
        let isKnown: Bool
        do {
            isKnown = try await begin()
        } catch let error as CancellationError {
            throw error
        } catch {
            throw BenchError.setupFailed("cannot create \(subject.name): \(error)")
        }
        deadline = .distantFuture
        rounds = Task { await self.playRounds(isKnown) }
    }

    /// Ends the rounds with a last look, and removes all that was made.
    ///
    /// - Parameter seconds: how long nodes are asked that do not answer.
    func finish(within seconds: Double) async -> StormRegister {
        isOver = true
        deadline = .now() + Interval(inSeconds: seconds)
        await rounds?.value
        // A step that took effect late has made some of them again.
        for subject in predecessors + [subject] { try? await retry { try await subject.remove($0) } }
        predecessors = []
        return register
    }

    // MARK: Rounds

    private func playRounds(_ isKnown: Bool) async {
        var isKnown = isKnown
        do {
            while !isOver { isKnown = try await isKnown ? playRound() : beginAnew() }
            if isKnown { _ = try await readState() }
        } catch {
            register.problem = "\(subject.name): \(error)"
        }
    }

    /// False, here and below: nothing can be expected of the object any more.
    private func playRound() async throws -> Bool {
        guard try await perform(.unmake) else { return false }
        // The other half of the time a command that is repeated at once meets its successor's work.
        if random.oneIn(2) {
            try await rest(doublings: 2)
            guard try await readState() else { return false }
        }
        guard try await make() else { return false }
        try await rest(doublings: 5)
        return try await readState()
    }

    private func begin() async throws -> Bool {
        let subject = subject
        try await retry { try await subject.prepare($0) }
        return try await make()
    }

    private func beginAnew() async throws -> Bool {
        let old = subject
        predecessors.append(old)
        subject = subjects("\(id)-\(predecessors.count)")
        register.startAnew(name: subject.name)
        try await retry { try await old.remove($0) }
        return try await begin()
    }

    private func make() async throws -> Bool {
        makings += 1
        let step = StormStep.make(makings)
        guard try await perform(step) else { return false }
        let subject = subject
        let state = subject.state(after: step)
        let (seen, count) = try await retry { client in
            let seen = try await subject.readState(client)
            return (seen, try await seen == state ? subject.fill(client, after: step) : 0)
        }
        guard register.see(seen, at: .now()) == .expected else { return false }
        register.fill(count)
        return true
    }

    /// Asks one node for a step, and others what became of it when it does not answer.
    private func perform(_ step: StormStep) async throws -> Bool {
        let subject = subject
        register.ask(for: subject.state(after: step))
        // Who cannot be reached was not asked.
        let isAnswered = try await reach { client in
            await succeeds(within: MetadataWorker.stepTimeout) { try await subject.perform(step, client) }
        }
        guard !isAnswered else {
            register.answer()
            return true
        }
        register.giveUp()
        return try await readState()
    }

    private func readState() async throws -> Bool {
        let subject = subject
        let messages = register.messages
        let (seen, count) = try await retry { client in
            (try await subject.readState(client), try await messages > 0 ? subject.count(client) : 0)
        }
        return register.see(seen, messages: count, at: .now()) == .expected
    }

    /// From 100 ms on, as often in each doubling.
    private func rest(doublings: UInt64) async throws {
        let base: UInt64 = 100 << random.next(below: doublings)
        try await pause(seconds: Double(base + random.next(below: base)) / 1_000)
    }

    // MARK: Nodes

    /// Has one node after the other try, once it knows all that was confirmed before, until one does it.
    private func retry<Value: Sendable>(
        _ work: @escaping @Sendable (StormConnection) async throws -> Value
    ) async throws -> Value {
        try await reach { client in
            try await client.catchUp()
            let value = try await work(client)
            // A process that took its place meanwhile may have known less.
            try await client.channel.close()
            return value
        }
    }

    /// Connects to one node after the other until an attempt ends without an error.
    private func reach<Value: Sendable>(
        _ work: @escaping @Sendable (StormConnection) async throws -> Value
    ) async throws -> Value {
        while true {
            node = node % nodes.addresses.count + 1
            do {
                return try await nodes.withConnection(node, work)
            } catch {
                guard Instant.now() < deadline else { throw error }
            }
            try await pause(seconds: 0.05)
        }
    }
}

/// Whether `work` ends in time and without an error. It is left to itself when it takes longer.
private func succeeds(within time: Interval, _ work: @escaping @Sendable () async throws -> Void) async -> Bool {
    let (ends, end) = AsyncStream.makeStream(of: Bool.self)
    let clock = Task {
        try await pause(seconds: time.inSeconds)
        end.yield(false)
    }
    defer { clock.cancel() }
    Task {
        do {
            try await work()
            end.yield(true)
        } catch {
            end.yield(false)
        }
    }
    var first = ends.makeAsyncIterator()
    return await first.next() ?? false
}
