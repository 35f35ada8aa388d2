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
    }

    let kind: Kind
    /// Whether the mistake did harm in this run, as opposed to being a risk.
    let causedHarm: Bool
    /// What was observed. It begins with "It" if it is about one client, and reports put the client's name there.
    let evidence: String
    /// How many messages were lost or stranded.
    var messages: Int?

    var label: String { causedHarm ? "happened" : "risk" }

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
        }
    }

    var remedy: String {
        switch kind {
        case .noReconnection: "Reconnect in a loop"
        case .singleAddress: "Give it the addresses of all nodes, unless production has a load balancer"
        case .noResubscription: "Subscribe again on each new connection"
        case .noConfirms: "Use publisher confirms, and resend what is unconfirmed"
        case .automaticAcknowledgement: "Acknowledge each message after processing it"
        case .unroutable: "Bind the queue first, and publish with 'mandatory'"
        case .noHeartbeat: "Ask for a heartbeat of 5 to 10 seconds"
        case .noPrefetch: "Set a prefetch count before subscribing"
        case .notResent: "Wait for each confirm, and publish the message again if none comes"
        case .neverAcknowledged: "Acknowledge each message after processing it"
        }
    }

    var manual: String {
        let section =
            switch kind {
            case .noReconnection, .singleAddress, .noConfirms, .notResent: "publish-with-confirms-and-reconnect"
            case .noResubscription, .automaticAcknowledgement, .noPrefetch, .neverAcknowledged: "consume-and-reconnect"
            case .unroutable: "notice-unroutable-messages"
            case .noHeartbeat: "choose-timeouts"
            }
        return "docs/applications.md#\(section)"
    }
}
