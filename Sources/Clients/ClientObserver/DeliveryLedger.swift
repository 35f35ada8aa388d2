/// Follows each delivered message until a client removes it from its queue.
///
/// The relay cannot see whether an acknowledgement took effect. It counts the message as removed, and takes that back
/// if the message is redelivered.
final class DeliveryLedger {
    /// A consumer, or a channel's gets from one queue.
    final class Receiver {
        let client: Int
        let connection: Int
        let queue: Int
        let isAutoAck: Bool
        let isGet: Bool
        var hasEnded = false
        /// The highest tag that the client has settled; 0 if none.
        fileprivate var lastSettled: UInt64 = 0
        fileprivate var lastSettlement = Settlement.acknowledge

        init(client: Int, connection: Int, queue: Int, isAutoAck: Bool, isGet: Bool) {
            (self.client, self.connection, self.queue) = (client, connection, queue)
            (self.isAutoAck, self.isGet) = (isAutoAck, isGet)
        }
    }

    struct Delivery {
        let receiver: Receiver
        let tag: UInt64
        fileprivate let job: Int
        fileprivate let content: Int
        fileprivate let deaths: Int
        fileprivate let time: Double
    }

    enum Settlement { case acknowledge, requeue, reject }

    private enum Removal { case acknowledged, autoAcknowledged, lostOnTheWay, rejected }

    /// The messages of a queue that have the same body and ID. Usually that is one.
    private struct Job {
        let example: String
        var last: Delivery
        /// The copies that have been delivered and not removed, and the deliveries that clients hold of them.
        var open = 0
        var held = 0
        var removed = 0
        var lastRemoval = Removal.acknowledged
        /// How often the last copy has reached a client.
        var attempts = 0
        /// How often a client has given the job back, or has rejected it into a loop of dead letters.
        var failures = 0
        /// Whether its last requeue followed another, as when a library returns what a consumer has prefetched.
        var mayHaveFailed = false
        /// When it first reached a client that has not settled it since.
        var unsettledSince: Double?
        var heldSeconds = 0.0
        var wasOvertaken = false
        /// Whether a client that had begun it left it unsettled, without a fault.
        var wasDropped = false
    }

    /// A job that has failed this often, and is not finished, is taken to be delivered without end.
    private static let failureLimit = 10

    private let book: LedgerBook
    private var jobs = RecentTable<Job>(generationSize: 100_000)
    private var republished = RepublishedJobs()

    init(_ book: LedgerBook) { self.book = book }

    /// - Parameter isLost: a fault has dropped the message on its way to the client.
    /// - Returns: the delivery, if the client now holds it.
    func delivered(
        _ fingerprint: Fingerprint, to receiver: Receiver, tag: UInt64, isRedelivered: Bool, isLost: Bool,
        at now: Double
    ) -> Delivery? {
        let queue = receiver.queue
        let delivery = Delivery(
            receiver: receiver, tag: tag, job: fingerprint.identity &+ queue, content: fingerprint.content,
            deaths: fingerprint.deaths, time: now)
        var job = jobs[delivery.job] ?? Job(example: fingerprint.example, last: delivery)
        defer { jobs[delivery.job] = job }
        if isRedelivered && job.open <= job.held && job.removed > 0 {
            (job.open, job.removed) = (job.open + 1, job.removed - 1)
            book.queues[queue].undone += 1
            count(job, by: -1, at: now)
        } else if !isRedelivered || job.open == 0 {
            job.open += 1
            if fingerprint.deaths == 0 || job.lastRemoval != .rejected { job.attempts = 0 }
        }
        if job.mayHaveFailed && !job.last.receiver.hasEnded { job.failures += 1 }
        job.mayHaveFailed = false
        book.queues[queue].delivered += 1
        book.queues[queue].lastDelivery = now
        book.queues[queue].firstBody = book.queues[queue].firstBody ?? fingerprint.content
        if book.queues[queue].firstBody != fingerprint.content { book.queues[queue].hasSeveralBodies = true }
        if !isLost {
            if job.wasDropped {
                book.add(.repeated, by: job.last.receiver.client, in: queue, example: job.example, at: now)
            }
            (job.wasDropped, job.attempts) = (false, job.attempts + 1)
            if job.attempts == 2 { book.queues[queue].repeated += 1 }
            job.unsettledSince = job.unsettledSince ?? now
            if !book.queues[queue].isTemporary { republished.delivered(fingerprint.content, as: delivery) }
            if receiver.isAutoAck { republished.settled(fingerprint.content, as: delivery, at: now) }
        }
        if !isLost || receiver.isAutoAck { job.last = delivery }
        if receiver.isAutoAck { remove(&job, as: isLost ? .lostOnTheWay : .autoAcknowledged, at: now) }
        guard !isLost, !receiver.isAutoAck else { return nil }
        job.held += 1
        return delivery
    }

    func settle(_ delivery: Delivery, _ settlement: Settlement, at now: Double) {
        let receiver = delivery.receiver
        receiver.lastSettled = max(receiver.lastSettled, delivery.tag)
        var job = jobs[delivery.job] ?? Job(example: "", last: delivery, open: 1, held: 1)
        defer { jobs[delivery.job] = job }
        (job.held, job.last) = (job.held - 1, delivery)
        (job.unsettledSince, job.heldSeconds, job.wasOvertaken) = (nil, 0, false)
        republished.settled(delivery.content, as: delivery, at: now)
        switch settlement {
        case .acknowledge: job.failures = 0
        case .reject: job.failures = delivery.deaths + 1
        case .requeue: if receiver.lastSettlement == .requeue { job.mayHaveFailed = true } else { job.failures += 1 }
        }
        receiver.lastSettlement = settlement
        guard settlement != .requeue else { return }
        book.queues[receiver.queue].longestWait = max(book.queues[receiver.queue].longestWait, now - delivery.time)
        remove(&job, as: settlement == .reject ? .rejected : .acknowledged, at: now)
    }

    /// Records the deliveries that a client can no longer settle.
    ///
    /// - Parameter wereBegun: whether the client is known to have worked on them.
    func abandon(_ deliveries: [Delivery], isByFault: Bool, wereBegun: Bool = false, at now: Double) {
        let firstTag = deliveries.map(\.tag).min()
        for delivery in deliveries {
            guard var job = jobs[delivery.job] else { continue }
            let receiver = delivery.receiver
            let isOvertaken = delivery.tag < receiver.lastSettled
            (job.held, job.heldSeconds) = (job.held - 1, job.heldSeconds + now - delivery.time)
            job.wasOvertaken = job.wasOvertaken || isOvertaken
            // A worker that stops in good order gives back what it has prefetched, without having begun it.
            job.wasDropped =
                !isByFault
                && (wereBegun || isOvertaken || receiver.isGet || receiver.lastSettled == 0 && delivery.tag == firstTag)
            if job.wasDropped { job.failures += 1 }
            jobs[delivery.job] = job
        }
    }

    func notePublish(_ fingerprint: Fingerprint, on connection: Int, at now: Double) {
        republished.published(fingerprint, on: connection, at: now)
    }

    private func remove(_ job: inout Job, as removal: Removal, at now: Double) {
        // Two consumers hold the same copy if the node of one has been silent.
        guard job.open > 0 else { return }
        if removal != job.lastRemoval { job.removed = 0 }
        (job.open, job.removed, job.lastRemoval, job.unsettledSince) = (job.open - 1, job.removed + 1, removal, nil)
        count(job, by: 1, at: now)
        let queue = job.last.receiver.queue
        // A consumer pauses only while its queue is empty, but a client that polls may take its time.
        let pause = job.last.receiver.isGet ? now - (book.queues[queue].lastProgress ?? now) : 0
        book.queues[queue].longestWait = max(book.queues[queue].longestWait, pause)
        book.queues[queue].lastProgress = now
    }

    private func count(_ job: Job, by change: Int, at now: Double) {
        let receiver = job.last.receiver
        switch job.lastRemoval {
        case .acknowledged: book.queues[receiver.queue].acknowledged += change
        case .autoAcknowledged, .lostOnTheWay: book.queues[receiver.queue].autoAcknowledged += change
        case .rejected: book.queues[receiver.queue].rejected += change
        }
        guard job.lastRemoval == .rejected || job.lastRemoval == .lostOnTheWay else { return }
        book.add(
            job.lastRemoval == .rejected ? .rejected : .undelivered, by: receiver.client, in: receiver.queue,
            count: change, example: job.example, at: now)
    }

    func addUnfinishedJobs(to summary: inout MessageSummary, at now: Double) {
        var incidents: [[Int]: MessageSummary.Incident] = [:]
        func add(_ kind: MessageSummary.Incident.Kind, _ job: Job) {
            let receiver = job.last.receiver
            let first = MessageSummary.Incident(
                kind: kind, client: receiver.client, queue: receiver.queue, example: job.example,
                time: job.unsettledSince ?? job.last.time)
            let key = [kind.hashValue, receiver.queue]
            if kind == .unsettled && incidents[key] == nil {
                summary.queues[receiver.queue].attempts = job.attempts
            }
            incidents[key, default: first].count += max(1, job.open)
        }
        let unfinished = jobs.values.filter { $0.open > 0 || $0.failures >= Self.failureLimit }
        for job in unfinished.sorted(by: { $0.unsettledSince ?? now < $1.unsettledSince ?? now }) {
            let queue = summary.queues[job.last.receiver.queue]
            if job.failures >= Self.failureLimit {
                let isCircling = job.last.deaths > 0 && job.removed > 0 && job.lastRemoval == .rejected
                if isCircling ? job.last.time > queue.lastDelivery - queue.patience : job.open > 0 {
                    add(isCircling ? .circling : .requeued, job)
                }
            }
            guard job.open > 0, let since = job.unsettledSince else { continue }
            add(.unsettled, job)
            let isOvertaken = job.wasOvertaken || job.held > 0 && job.last.tag < job.last.receiver.lastSettled
            let heldSeconds = job.heldSeconds + (job.held > 0 ? now - job.last.time : 0)
            if isOvertaken && now - since >= queue.patience && heldSeconds >= queue.patience / 2 { add(.skipped, job) }
        }
        for incident in republished.circling(rounds: Self.failureLimit) {
            var first = incident
            first.count = 0
            incidents[[incident.kind.hashValue, incident.queue ?? 0], default: first].count += 1
        }
        summary.incidents += incidents.values.sorted { $0.time < $1.time }
    }
}
