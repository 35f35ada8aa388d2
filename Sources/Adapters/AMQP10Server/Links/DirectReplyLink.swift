import AMQP10
import Gateway
import Logging
import Messages
import Primitives
import Topology

/// A link on which a requester receives direct replies, which no queue stores.
final class DirectReplyLink: BufferedLink {
    static let capability = "rabbitmq:volatile-queue"

    /// The routing key of the link's replies.
    private var name = ""
    private var hasLoggedDrop = false

    override func start() throws(AMQP10Error) {
        guard var terminus = request.source?.terminus, terminus.isDynamic else {
            throw AMQP10Error(.invalidField, "a source for direct replies must be dynamic")
        }
        let filters = try parseFilters()
        try filters.refuseSelector()
        try filters.refuseNoLocal()
        try filters.refuseMessageFilter()
        name = session.channel.openReplyAddress()
        terminus.address = AMQP10Address.text(ofQueue: name)
        accept(SourceTerminus(terminus), isSettled: true)
    }

    func accepts(_ reply: MessageView) -> Bool { reply.routingKey.elementsEqual(name.utf8) }

    func deliver(_ reply: MessageView) {
        var message = ByteWriter(capacity: reply.body.count + 256)
        reply.appendAMQP10(isFirstDelivery: true, failures: 0, to: &message)
        let fits = request.maximumMessageSize == 0 || message.count <= request.maximumMessageSize
        guard fits, enqueue(message.take()) else {
            if !hasLoggedDrop {
                session.connection.gatewayConnection.log(
                    "dropped a direct reply: it is too large for its link, or the link does not keep up",
                    level: .warning)
            }
            hasLoggedDrop = true
            return
        }
        session.channel.unattributedTraffic[.classic].toAutoAckConsumers &+= 1
    }

    override func didEnd() {
        super.didEnd()
        session.channel.replyNames.removeAll { $0 == name }
    }
}
