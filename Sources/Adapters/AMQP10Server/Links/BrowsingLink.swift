import AMQP10
import Gateway
import Messages
import Primitives
import QuorumQueue

/// A link with the distribution mode `copy`, which shows the ready messages of a queue and leaves them there.
final class BrowsingLink: BufferedLink {
    /// The most messages of one request to the queue, and the bytes that they should not exceed.
    private static let pageMessages = 32
    private static let pageBytes = 1 << 20

    private var queue = ""
    private var selector: MessageSelector?
    /// The position counts from the head of the queue, so a browser skips messages if others consume meanwhile.
    private var browsedCount = 0
    /// The size of the largest message so far. The sizes of the next ones are not known beforehand.
    private var largestMessageSize: Int?
    /// Whether the link is paused until the client has read the connection's pending output.
    private var isThrottled = false

    override func start() throws(AMQP10Error) {
        let filters = try parseFilters()
        try filters.refuseNoLocal()
        try filters.refuseMessageFilter()
        selector = filters.selector
        guard let source = request.source else { throw AMQP10Error(.notFound, "the link has no source") }
        var effectiveSource = SourceTerminus(source.terminus)
        effectiveSource.distributionMode = "copy"
        effectiveSource.filters = filters.jmsFilters
        let check = { [self, effectiveSource] in
            require({ $0.browse(queue, skipping: 0, count: 0, $1) }) { [self] _ in
                accept(effectiveSource, isSettled: true)
            }
        }
        switch try parse(source.terminus) {
        case .queue(let name)?:
            queue = name
            check()
        case .declaredQueue(let name)?:
            queue = name
            declareIfMissing(name, then: check)
        default: throw AMQP10Error(.invalidField, "only a queue can be browsed")
        }
    }

    override func fetchMore() {
        guard !isPending, !isThrottled else { return }
        let output: ConnectionOutput = session.connection.gatewayConnection.output
        guard output.waitingBytes + output.waitingForCredit < BrowsingLink.pageBytes else {
            isThrottled = true
            return session.gateway.node.schedule(after: .milliseconds(50)) { [self] in
                isThrottled = false
                if !hasEnded { resume() }
            }
        }
        let messagesPerPage = largestMessageSize.map { max(1, BrowsingLink.pageBytes / $0) } ?? 1
        let count = min(Int(allowance.remaining), messagesPerPage, BrowsingLink.pageMessages)
        require({ $0.browse(queue, skipping: browsedCount, count: count, $1) }) { [self] page in
            guard !page.isEmpty else { return drains ? finishDrain(available: 0) : () }
            for peeked in page {
                largestMessageSize = max(largestMessageSize ?? 1, peeked.message.count)
                guard enqueueBrowsed(peeked) else { break }
                browsedCount += 1
            }
            resume()
        }
    }

    /// Queues a browsed message for the client, or skips it if it is unreadable or the selector excludes it. Returns
    /// false if the message has to be fetched again.
    private func enqueueBrowsed(_ peeked: PeekedMessage) -> Bool {
        var message = ByteWriter(capacity: peeked.message.count + 256)
        peeked.message.withUnsafeBytes {
            try? MessageView($0).appendAMQP10(
                isFirstDelivery: !peeked.deliveryRecord.redelivered, failures: peeked.deliveryRecord.unsuccessfulCount,
                to: &message)
        }
        if let selector, message.withUnsafeBytes({ selector.matches(SelectorFields(sections: $0)) }) == false {
            return true
        }
        let fits = request.maximumMessageSize == 0 || message.count <= request.maximumMessageSize
        return message.isEmpty || !fits || enqueue(message.take())
    }
}
