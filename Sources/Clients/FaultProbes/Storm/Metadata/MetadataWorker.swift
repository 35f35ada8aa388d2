import AMQPClient
import Bench
import Primitives

/// Repeatedly creates and removes one metadata object, each time through another node, and checks that its state
/// matches the last step. Steps run sequentially. If a step's outcome stays unknown, the worker switches to a new
/// object.
actor MetadataWorker {
    /// After this time, other nodes are asked for the step's outcome. If the unresponsive node then retries its
    /// command, the retry races with the later steps.
    private static let stepTimeout = Interval.milliseconds(500)
    private static let setupSeconds: UInt64 = 15

    private let nodes: StormNodes
    private let makeSubject: @Sendable (String) -> any StormMetadataObject
    private let id: String
    private var random: SeededRandom
    private var node: Int

    private var subject: any StormMetadataObject
    private var abandonedSubjects: [any StormMetadataObject] = []
    private var register: MetadataStateModel
    private var creationCount: UInt64 = 0
    /// Failed requests are not retried after this time.
    private var deadline = Instant.distantFuture
    private var isOver = false
    private var roundsTask: Task<Void, Never>?

    /// - Parameters:
    ///   - subjects: returns the object to test for a given name.
    ///   - id: a unique prefix for object names.
    ///   - node: the first node to use, from 1.
    init(
        nodes: StormNodes, makeSubject: @escaping @Sendable (String) -> any StormMetadataObject, id: String, node: Int,
        seed: UInt64, start: Instant
    ) {
        self.nodes = nodes
        self.makeSubject = makeSubject
        self.id = id
        self.node = node
        random = SeededRandom(seed: seed)
        let first = makeSubject("\(id)-0")
        subject = first
        register = MetadataStateModel(name: first.name, start: start)
    }

    /// Creates the first object, and continues in the background until `finish`.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func start() async throws {
        deadline = .now() + .seconds(Self.setupSeconds)
        let isStateKnown: Bool
        do {
            isStateKnown = try await begin()
        } catch let error as CancellationError {
            throw error
        } catch {
            throw BenchError.setupFailed("cannot create \(subject.name): \(error)")
        }
        deadline = .distantFuture
        roundsTask = Task { await self.runRounds(isStateKnown) }
    }

    /// Stops after a final check, and removes all objects.
    ///
    /// - Parameter seconds: how long to retry unresponsive nodes.
    func finish(within seconds: Double) async -> MetadataStateModel {
        isOver = true
        deadline = .now() + Interval(inSeconds: seconds)
        await roundsTask?.value
        // A delayed step may have recreated an earlier object.
        for subject in abandonedSubjects + [subject] { try? await retry { try await subject.remove($0) } }
        abandonedSubjects = []
        return register
    }

    // MARK: Rounds

    private func runRounds(_ isStateKnown: Bool) async {
        var isStateKnown = isStateKnown
        do {
            while !isOver { isStateKnown = try await isStateKnown ? runRound() : switchObject() }
            if isStateKnown { _ = try await readState() }
        } catch {
            register.problem = "\(subject.name): \(error)"
        }
    }

    /// This method and those below return false if the object's state is no longer predictable.
    private func runRound() async throws -> Bool {
        guard try await perform(.unmake) else { return false }
        // Pause only half of the time, so that an immediate retry can also race with the next step.
        if random.oneIn(2) {
            try await sleepRandomly(doublings: 2)
            guard try await readState() else { return false }
        }
        guard try await make() else { return false }
        try await sleepRandomly(doublings: 5)
        return try await readState()
    }

    private func begin() async throws -> Bool {
        let subject = subject
        try await retry { try await subject.prepare($0) }
        return try await make()
    }

    private func switchObject() async throws -> Bool {
        let old = subject
        abandonedSubjects.append(old)
        subject = makeSubject("\(id)-\(abandonedSubjects.count)")
        register.switchObject(name: subject.name)
        try await retry { try await old.remove($0) }
        return try await begin()
    }

    private func make() async throws -> Bool {
        creationCount += 1
        let step = StormStep.make(creationCount)
        guard try await perform(step) else { return false }
        let subject = subject
        let state = subject.state(after: step)
        let (observedState, count) = try await retry { client in
            let observedState = try await subject.readState(client)
            return (observedState, try await observedState == state ? subject.fill(client, after: step) : 0)
        }
        guard register.see(observedState, at: .now()) == .expected else { return false }
        register.fill(count)
        return true
    }

    /// Sends a step to one node. If that node does not answer, asks the others for the outcome.
    private func perform(_ step: StormStep) async throws -> Bool {
        let subject = subject
        register.ask(for: subject.state(after: step))
        // A failed connection attempt has sent nothing, so another node can be tried.
        let isAnswered = try await tryEachNode { client in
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
        let (observedState, count) = try await retry { client in
            (try await subject.readState(client), try await messages > 0 ? subject.count(client) : 0)
        }
        return register.see(observedState, messages: count, at: .now()) == .expected
    }

    /// Sleeps for a random time of at least 100 ms. Each doubling of that time is equally likely.
    private func sleepRandomly(doublings: UInt64) async throws {
        let base: UInt64 = 100 << random.next(below: doublings)
        try await pause(seconds: Double(base + random.next(below: base)) / 1_000)
    }

    // MARK: Nodes

    /// Tries the nodes in turn until `work` succeeds. Each node first catches up with all confirmed changes.
    private func retry<Value: Sendable>(
        _ work: @escaping @Sendable (StormConnection) async throws -> Value
    ) async throws -> Value {
        try await tryEachNode { client in
            try await client.catchUp()
            let value = try await work(client)
            // This fails if the node has restarted meanwhile, in which case its answer may be stale.
            try await client.channel.close()
            return value
        }
    }

    /// Connects to the nodes in turn until `work` succeeds.
    private func tryEachNode<Value: Sendable>(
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

/// Whether `work` succeeds in time. It is not cancelled if it takes longer.
private func succeeds(within time: Interval, _ work: @escaping @Sendable () async throws -> Void) async -> Bool {
    let (ends, end) = AsyncStream.makeStream(of: Bool.self)
    let timer = Task {
        try await pause(seconds: time.inSeconds)
        end.yield(false)
    }
    defer { timer.cancel() }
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
