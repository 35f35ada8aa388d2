import ManagementFormat
import Primitives

/// An image (a point-in-time view of a queue's messages) that the queue's leader keeps for a backup.
struct RemoteImage: Sendable {
    /// A node discards an image that is not used for 30 seconds.
    private static let renewalInterval = Duration.seconds(10)
    private static let concurrentRequests = 16

    let queue: QualifiedQueue
    let messageCount: UInt64
    /// The queue's pause; nil unless it is paused.
    let pause: JSON?
    /// Whether a link is attached, or dead letters are waiting for their target.
    let isForwarding: Bool
    let queueID: Int64?
    private let takenAt: ContinuousClock.Instant
    private let leader: ManagementClient
    private let path: [String]
    private let millisecondsSinceMove: Int64?
    private let millisecondsSinceForwarding: Int64?

    private init(of queue: QualifiedQueue, at leader: ManagementClient, query: String = "") async throws {
        let answer = try await leader.post(queue.path + ["image"], query: query)
        guard let id = answer["image"]?.text else { throw ManagementFailure.malformed("no image") }
        self.queue = queue
        self.leader = leader
        path = queue.path + ["image", id]
        messageCount = UInt64(try answer.required("messages"))
        pause = answer["pause"] == .null ? nil : answer["pause"]
        (isForwarding, queueID, takenAt) = (answer["forwarding"]?.bool ?? true, answer["queue_id"]?.integer, .now)
        millisecondsSinceMove = answer["milliseconds_since_move"]?.integer
        millisecondsSinceForwarding = answer["milliseconds_since_forwarding"]?.integer
    }

    /// Takes the images of those queues that still exist. If there are several, the broker forwards nothing from any of
    /// them meanwhile, so that no message can pass from one that has no image yet to one that has.
    ///
    /// - Parameter attempt: counted from 1. Later attempts get more time.
    static func open(
        _ queues: [QualifiedQueue], asking nodes: inout NodeClients, attempt: Int
    ) async throws -> [RemoteImage] {
        var sources: [(queue: QualifiedQueue, leader: ManagementClient)] = []
        for queue in queues {
            if let leader = try await nodes.leader(of: queue) { sources.append((queue, leader)) }
        }
        guard sources.count > 1 else {
            return try await map(sources) { try await RemoteImage(of: $0.queue, at: $0.leader) }
        }
        // Forwarding resumes after this time if the backup dies.
        let seconds = min(60, (5 + sources.count / 50) * attempt)
        let holds = try await map(sources) { source in
            let answer = try await source.leader.post(source.queue.path + ["hold"], query: "seconds=\(seconds)")
            guard let id = answer["hold"]?.text else { throw ManagementFailure.malformed("no hold") }
            return (source: source, id: id)
        }
        let images = try await map(holds) {
            try await RemoteImage(of: $0.source.queue, at: $0.source.leader, query: "hold=\($0.id)")
        }
        await renew(images)
        return images
    }

    /// Keeps images until the task is cancelled.
    static func keep(_ images: [RemoteImage]) async throws {
        while true {
            try await Task.sleep(for: renewalInterval)
            await renew(images)
        }
    }

    /// Keeps the images and ends their holds. A failure is ignored, because a lost image is noticed when it is read.
    private static func renew(_ images: [RemoteImage]) async {
        _ = try? await map(images) { try? await $0.leader.post($0.path) }
    }

    private static func map<Input: Sendable, Output: Sendable>(
        _ inputs: [Input], _ request: @escaping @Sendable (Input) async throws -> Output
    ) async throws -> [Output] {
        try await withThrowingTaskGroup(of: (Int, Output).self) { group in
            var outputs: [(Int, Output)] = []
            for (index, input) in inputs.enumerated() {
                if index >= concurrentRequests, let output = try await group.next() { outputs.append(output) }
                group.addTask { (index, try await request(input)) }
            }
            for try await output in group { outputs.append(output) }
            return outputs.sorted { $0.0 < $1.0 }.map(\.1)
        }
    }

    /// Whether an operator may have moved a message out of the queue between `start` and this image.
    func mayHaveMoved(since start: ContinuousClock.Instant) -> Bool { isRecent(millisecondsSinceMove, start) }

    /// The same for dead letters, delays and links.
    func mayHaveForwarded(since start: ContinuousClock.Instant) -> Bool { isRecent(millisecondsSinceForwarding, start) }

    private func isRecent(_ milliseconds: Int64?, _ start: ContinuousClock.Instant) -> Bool {
        // The margin covers the step of a queue's time at a change of its leader.
        milliseconds.map { Duration.milliseconds($0) < takenAt - start + .seconds(2) } ?? true
    }

    /// - Parameter client: the client that the backup began with.
    func copy(to file: inout BackupFile, retryingWith client: ManagementClient) async throws {
        try file.append(.queue(vhost: queue.vhost, name: queue.name))
        var position: UInt64 = 0
        repeat {
            let part = Bytes(try await client.retrying { try await leader.image(path, from: position) })
            guard part.count >= 8 else { throw ManagementFailure.malformed("a part of a queue image is too short") }
            position = part.withUnsafeBytes { UInt64(littleEndian: $0.loadUnaligned(as: UInt64.self)) }
            if part.count > 8 { try file.append(.messages(part[8..<part.count])) }
        } while position != 0
    }
}
