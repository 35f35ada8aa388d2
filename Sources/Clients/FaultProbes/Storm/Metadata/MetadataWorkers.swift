import Bench
import NIOCore
import Primitives

/// All who change metadata while a storm rages.
struct MetadataWorkers: Sendable {
    private let workers: [MetadataWorker]

    /// - Parameter run: a number of this run.
    init(options: StormOptions, run: UInt32, eventLoop: any EventLoop) {
        var kinds: [@Sendable (String) -> any StormSubject] = []
        if let management = options.management {
            kinds.append { StormVirtualHost(host: $0, management: management) }
            kinds.append { StormPolicy(queue: $0, management: management) }
        }
        kinds.append { StormBinding(queue: $0) }
        let nodes = StormNodes(addresses: options.addresses, eventLoop: eventLoop)
        let start = Instant.now()
        workers = (0..<options.metadata).map { number in
            MetadataWorker(
                nodes: nodes, subjects: kinds[number % kinds.count],
                id: "storm-\(String(run, radix: 16))-metadata-\(number)", node: number % options.addresses.count + 1,
                seed: options.seed &+ UInt64(number), start: start)
        }
    }

    /// Begins, and returns once everything is there for the first time.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func open() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in workers { group.addTask { try await worker.start() } }
            try await group.waitForAll()
        }
    }

    /// Ends all, with a last look, and leaves nothing behind.
    ///
    /// - Parameter seconds: how long nodes are asked that do not answer.
    func close(within seconds: Double) async -> [StormRegister] {
        await withTaskGroup(of: StormRegister.self) { group in
            for worker in workers { group.addTask { await worker.finish(within: seconds) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}
