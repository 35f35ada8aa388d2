/// Finds the jobs that a worker publishes again each time it gets them. It goes by the body alone, because a library
/// may give each round a new ID.
struct RepublishedJobs {
    private struct Body {
        /// The publishes that were not made on receiving the same body.
        var originals: Int32 = 0
        var rounds = 0
        /// The body and the route of the last round. A job that takes another route has left its loop.
        var destination = 0
        /// The last delivery, until the body is published again.
        var receiver: DeliveryLedger.Receiver?
        var tag: UInt64 = 0
        var settled: Double?
        var last: MessageSummary.Incident?
    }

    /// A worker that acknowledges first publishes within this many seconds.
    private static let publishDelay = 0.05
    /// A body that is published more often than this by itself is that of many jobs.
    private static let originalLimit: Int32 = 3

    private var bodies = RecentTable<Body>(generationSize: 20_000)

    mutating func delivered(_ content: Int, as delivery: DeliveryLedger.Delivery) {
        var body = bodies[content] ?? Body()
        (body.receiver, body.tag, body.settled) = (delivery.receiver, delivery.tag, nil)
        bodies[content] = body
    }

    /// The next round may arrive before the worker has settled this one.
    mutating func settled(_ content: Int, as delivery: DeliveryLedger.Delivery, at now: Double) {
        guard let body = bodies[content], body.receiver === delivery.receiver, body.tag == delivery.tag else { return }
        bodies[content]?.settled = now
    }

    mutating func published(_ fingerprint: Fingerprint, on connection: Int, at now: Double) {
        var body = bodies[fingerprint.content] ?? Body()
        defer { bodies[fingerprint.content] = body }
        guard let receiver = body.receiver, receiver.connection == connection,
            now - (body.settled ?? now) < Self.publishDelay
        else { return body.originals = min(body.originals, Self.originalLimit) + 1 }
        body.rounds = fingerprint.body == body.destination ? body.rounds + 1 : 1
        (body.destination, body.receiver, body.settled) = (fingerprint.body, nil, nil)
        body.last = .init(
            kind: .republished, client: receiver.client, queue: receiver.queue, count: 1, example: fingerprint.example,
            time: now)
    }

    /// The jobs that have gone round this often, and whose last round is not over.
    func circling(rounds: Int) -> [MessageSummary.Incident] {
        bodies.values.filter { $0.rounds >= rounds && $0.originals <= Self.originalLimit && $0.settled == nil }
            .compactMap(\.last)
    }
}
