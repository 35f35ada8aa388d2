package import AMQP
package import Topology

/// The definition of a subscription to a topic. It is stored in the arguments of the subscription's queue, so it exists
/// before the queue is bound, cannot change, and is part of definitions and backups.
package struct TopicSubscription: Equatable {
    static let selectorArgument = "x-subscription-selector"
    static let noLocalArgument = "x-subscription-no-local"
    private static let exchangeArgument = "x-subscription-exchange"
    private static let keyArgument = "x-subscription-key"
    private static let sharedArgument = "x-subscription-shared"

    package let exchange: String
    package let key: String
    package var selector: String?
    /// The AMQP 1.0 container ID of a client whose messages the subscription does not get. For an exclusive queue, that
    /// applies only to the connection that owns it.
    package var excludedClient: String?
    package var isDurable = false
    package var isShared = false

    package init(exchange: String, key: String) { (self.exchange, self.key) = (exchange, key) }

    /// Nil for a queue that is not that of a durable or shared subscription.
    package init?(_ queue: QueueRecord) {
        guard let exchange = queue.text(TopicSubscription.exchangeArgument),
            let key = queue.text(TopicSubscription.keyArgument)
        else { return nil }
        self.init(exchange: exchange, key: key)
        selector = queue.text(TopicSubscription.selectorArgument)
        excludedClient = queue.text(TopicSubscription.noLocalArgument)
        isDurable = queue.durable
        isShared = queue.arguments[TopicSubscription.sharedArgument] == .bool(true)
    }

    /// The queue arguments that routing applies.
    package var filterArguments: FieldTable {
        var arguments = FieldTable()
        arguments[TopicSubscription.selectorArgument] = selector.map { .string($0) }
        arguments[TopicSubscription.noLocalArgument] = excludedClient.map { .string($0) }
        return arguments
    }

    /// The queue arguments of a durable or shared subscription.
    var arguments: FieldTable {
        var arguments = filterArguments
        arguments[TopicSubscription.exchangeArgument] = .string(exchange)
        arguments[TopicSubscription.keyArgument] = .string(key)
        arguments[TopicSubscription.sharedArgument] = .bool(isShared)
        return arguments
    }
}

extension QueueRecord {
    func text(_ argument: String) -> String? { if case .string(let text)? = arguments[argument] { text } else { nil } }
}
