/// A bug or a risk in one client.
package struct Finding: Sendable {
    /// The raw values are those of the JSON report.
    package enum Kind: String, CaseIterable, Sendable {
        case noReconnection = "no_reconnection"
        case singleAddress = "single_address"
        case noResubscription = "no_resubscription"
        case noConfirms = "no_confirms"
        case automaticAcknowledgement = "automatic_acknowledgement"
        case unroutable
        case noHeartbeat = "no_heartbeat"
        case noPrefetch = "no_prefetch"
        case notResent = "not_resent"
        case neverAcknowledged = "never_acknowledged"
        case discarded
        case dropped
        case deleted
        case parked
        case stalled
        case endlessRedelivery = "endless_redelivery"
        case repeated
        case missedHeartbeats = "missed_heartbeats"
        case clientError = "client_error"
        case noReply = "no_reply"
        case reusedPublishingID = "reused_publishing_id"
    }

    let kind: Kind
    /// Whether the mistake did harm in this run, as opposed to being a risk.
    let causedHarm: Bool
    /// What was observed. It begins with "It" if it is about one client, and reports put the client's name there.
    let evidence: String
    /// How many messages were lost, stranded or repeated.
    var messages: Int?
    var queue: String?
    /// The ID of one of the messages, or the start of its body.
    var example: String?

    var label: String { causedHarm ? "happened" : "risk" }

    /// How many of its messages are gone for good.
    var lost: Int {
        let losses: [Kind] = [
            .noConfirms, .automaticAcknowledgement, .unroutable, .notResent, .discarded, .dropped, .deleted,
            .reusedPublishingID,
        ]
        return losses.contains(kind) ? messages ?? 0 : 0
    }

    var consequence: String {
        switch kind {
        case .noReconnection: "One lost connection stops this client's work until somebody restarts it."
        case .singleAddress: "It seems to know only one address, so it is out of service for as long as that node is."
        case .noResubscription: "It looks healthy, but gets no more messages."
        case .noConfirms: "Messages that are on their way when a connection fails are lost, and it cannot tell which."
        case .automaticAcknowledgement:
            "Messages that it has not yet processed are lost when it or its connection fails."
        case .unroutable: "They are gone, even if confirmed, which is harmless only for broadcasts."
        case .noHeartbeat: "If the node's machine or the network fails silently, it can wait for hours."
        case .noPrefetch: "It is sent a whole backlog at once, which fills its memory and leaves other consumers idle."
        case .notResent: "Switching confirms on protects nothing unless the publisher acts on them."
        case .neverAcknowledged:
            "It gets no more once it holds its prefetch count, and repeats them after each failure."
        case .discarded, .dropped, .deleted: "They are gone, and their publisher was told that they were safe."
        case .reusedPublishingID: "The queue confirmed them, and dropped them as duplicates."
        case .parked: "They are not delivered until an operator requeues them."
        case .stalled: "The jobs wait for good, while the application may look healthy."
        case .endlessRedelivery: "Such a job keeps the workers busy, and may hold up all others."
        case .repeated: "Whatever it did for those jobs is done again."
        case .missedHeartbeats: "The node closes such a connection, and the job starts again."
        case .clientError: "Each time, its unsettled jobs are delivered again, and its publishes may be lost."
        case .noReply: "A reply is lost when its caller reconnects, so a call without a timeout can wait for good."
        }
    }

    var remedy: String {
        switch kind {
        case .noReconnection: "Reconnect in a loop"
        case .singleAddress: "Give it the addresses of all nodes, unless production has a load balancer"
        case .noResubscription: "Subscribe again on each new connection"
        case .noConfirms: "Use publisher confirms, and resend what is unconfirmed"
        case .automaticAcknowledgement, .repeated: "Acknowledge each message after processing it"
        case .unroutable: "Bind the queue first, publish with 'mandatory', and resend what is returned"
        case .noHeartbeat: "Ask for a heartbeat of 5 to 10 seconds"
        case .noPrefetch: "Set a prefetch count before subscribing"
        case .notResent: "Wait for each confirm, and publish the message again after a nack or a timeout"
        case .neverAcknowledged: "Acknowledge each message after processing it, and reject it if that fails"
        case .stalled: "Keep consuming after an error, and acknowledge or reject every message"
        case .discarded, .dropped: "Give the queue a dead letter exchange that leads to another queue"
        case .parked, .endlessRedelivery: "Limit the attempts, and let a dead letter exchange take the job after them"
        case .deleted:
            "Declare a work queue as durable, not exclusive and not auto-delete, and never purge it at a start"
        case .missedHeartbeats: "Keep the heartbeats going during a long job"
        case .clientError: "Settle each delivery once, on the channel that it came from, and declare what you use"
        case .reusedPublishingID: "Keep counting across reconnects and restarts, or take a new x-publisher-name"
        case .noReply: "Wait for the reply with a timeout, and then send the request again"
        }
    }

    var manual: String {
        let section =
            switch kind {
            case .noReconnection, .singleAddress, .noConfirms, .notResent, .deleted:
                "publish-with-confirms-and-reconnect"
            case .noResubscription, .automaticAcknowledgement, .noPrefetch, .neverAcknowledged, .stalled, .repeated,
                .missedHeartbeats, .clientError:
                "consume-and-reconnect"
            case .discarded, .dropped, .parked, .endlessRedelivery: "keep-failed-jobs"
            case .unroutable: "notice-unroutable-messages"
            case .reusedPublishingID: "avoid-duplicates"
            case .noHeartbeat: "choose-timeouts"
            case .noReply: "call-and-wait-for-a-reply"
            }
        return "docs/applications.md#\(section)"
    }
}
