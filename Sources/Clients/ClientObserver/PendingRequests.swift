/// The requests that have had no reply, and that were not sent again.
struct PendingRequests {
    private struct Request {
        let client: Int
        let connection: Int
        let queue: Int?
        let example: String
        let time: Double
    }

    /// Requests within this many seconds are sent together, and are not each other's retries.
    private static let burstDuration = 0.3

    /// By reply queue and correlation ID.
    private var requests = RecentTable<Request>(generationSize: 20_000)
    /// Keys of `requests`, by body and client.
    private var keys = RecentTable<Int>(generationSize: 20_000)
    private var lastByClient: [Int: Request] = [:]

    mutating func add(
        _ fingerprint: Fingerprint, of publish: PublishLedger.Publish, to queue: Int?, replyQueue: Int, at now: Double
    ) {
        let request = Request(
            client: publish.client, connection: publish.connection, queue: queue, example: fingerprint.example,
            time: now)
        if let earlier = keys[fingerprint.content ^ publish.client] { requests[earlier] = nil }
        keys[fingerprint.content ^ publish.client] = fingerprint.correlation &+ replyQueue
        requests[fingerprint.correlation &+ replyQueue] = request
        lastByClient[publish.client] = request
    }

    mutating func answer(_ fingerprint: Fingerprint, from queue: Int) {
        requests[fingerprint.correlation &+ queue] = nil
    }

    /// One for each client. A caller that has sent further requests has timed out, or does not wait.
    var incidents: [MessageSummary.Incident] {
        Dictionary(grouping: requests.values, by: \.client).compactMap { client, requests in
            guard let request = requests.max(by: { $0.time < $1.time }), let last = lastByClient[client] else {
                return nil
            }
            let isLast = request.connection == last.connection && request.time > last.time - Self.burstDuration
            return .init(
                kind: isLast ? .awaited : .unanswered, client: client, queue: request.queue, count: requests.count,
                example: request.example, time: request.time)
        }
    }
}
