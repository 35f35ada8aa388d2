import Bench
import Primitives

/// The clients that change metadata during a storm.
struct MetadataWorkers: Sendable {
    private let workers: [MetadataWorker]

    init(options: StormOptions, prefix: String) {
        var kinds: [@Sendable (String) -> any StormMetadataObject] = []
        if let management = options.management {
            kinds.append { StormVirtualHost(host: $0, management: management) }
            kinds.append { StormPolicy(queue: $0, management: management) }
        }
        kinds.append { StormBinding(queue: $0) }
        let nodes = StormNodes(addresses: options.addresses)
        let start = Instant.now()
        workers = (0..<options.metadata).map { number in
            MetadataWorker(
                nodes: nodes, makeSubject: kinds[number % kinds.count],
                id: "\(prefix)-metadata-\(number)", node: number % options.addresses.count + 1,
                seed: options.seed &+ UInt64(number), start: start)
        }
    }

    /// Starts the workers, and returns once each has created its first object.
    ///
    /// - Throws: `setupFailed`, `CancellationError`.
    func open() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in workers { group.addTask { try await worker.start() } }
            try await group.waitForAll()
        }
    }

    /// Stops the workers after a final check, and removes their objects.
    ///
    /// - Parameter seconds: how long to retry unresponsive nodes.
    func close(within seconds: Double) async -> [MetadataStateModel] {
        await withTaskGroup(of: MetadataStateModel.self) { group in
            for worker in workers { group.addTask { await worker.finish(within: seconds) } }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }
}
