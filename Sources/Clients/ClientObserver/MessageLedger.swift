/// Tracks the messages of all connections of a relay, in bounded memory.
package final class MessageLedger {
    let book = LedgerBook()
    let publishes: PublishLedger
    let deliveries: DeliveryLedger
    private var requests = PendingRequests()

    package init() {
        publishes = PublishLedger(book)
        deliveries = DeliveryLedger(book)
    }

    /// Records a publish that may ask for a reply.
    func noteRequest(_ publish: PublishLedger.Publish, at now: Double) {
        let route = book.routes[publish.route]
        guard let fingerprint = publish.fingerprint, let name = fingerprint.replyTo,
            let replyQueue = book.queue(in: route.vhost, name: name)
        else { return }
        book.queues[replyQueue].takesReplies = true
        guard book.queues[replyQueue].firstConsumed != nil else { return }
        requests.add(fingerprint, of: publish, to: route.queues.min(), replyQueue: replyQueue, at: now)
    }

    /// Records a message that has reached a client, and that may be a reply.
    func noteReply(_ fingerprint: Fingerprint, from queue: Int) {
        if book.queues[queue].takesReplies { requests.answer(fingerprint, from: queue) }
        guard let name = fingerprint.replyTo, let replyQueue = book.queue(in: book.queues[queue].vhost, name: name)
        else { return }
        // Celery names a reply queue in every task, also if nobody reads it.
        if book.queues[replyQueue].firstConsumed != nil { book.queues[queue].takesRequests = true }
    }

    package func summary(at now: Double) -> MessageSummary {
        var summary = book.summary
        summary.missing = publishes.missing
        deliveries.addUnfinishedJobs(to: &summary, at: now)
        summary.incidents += requests.incidents
        return summary
    }
}
