import AMQP
import Primitives

/// The exchange through which a link's queue is bound to the upstream exchange, on one connection.
///
/// A link cannot list the bindings that its predecessor has left. So it fills a new exchange, and then deletes the
/// older ones. The queue is bound at all times, and gets one copy of a message that several exchanges route. Names are
/// never reused, because a request of an earlier connection may still arrive.
final class InternalExchange {
    let name: String
    private let id: LinkID
    private let suffix: String
    private let queue: String
    private let downstream: ClusterVhost
    private weak var connection: LinkConnection?
    private var propagation: BindingPropagation
    /// Nothing is sent while the exchange is being declared or a request is unanswered.
    private var isBusy = true

    init(
        _ suffix: String, of queue: String, _ id: LinkID, maxHops: Int16, downstream: ClusterVhost,
        on connection: LinkConnection
    ) {
        self.suffix = suffix
        self.queue = queue
        self.id = id
        name = FederationNames.exchange(suffix, of: queue)
        self.downstream = downstream
        self.connection = connection
        propagation = BindingPropagation(to: connection.clusterVhost, maxHops: maxHops)
    }

    /// Binds the queue to the exchange, which must exist, and calls `done` when the exchange has all bindings.
    func fill(done: @escaping () -> Void) {
        connection?.require(.queueBind(QueueBind(queue: queue, exchange: name))) { [self] _ in sendChanges(then: done) }
    }

    /// Changes the desired upstream bindings, and starts sending the difference.
    func update(_ change: (inout BindingPropagation) -> Void) {
        change(&propagation)
        if !isBusy { sendChanges {} }
    }

    private func sendChanges(then done: @escaping () -> Void) {
        guard let change = propagation.next() else {
            isBusy = false
            return done()
        }
        isBusy = true
        connection?.require(method(for: change)) { [self] _ in sendChanges(then: done) }
    }

    private func method(for change: BindingPropagation.Change) -> Method {
        func arguments(_ key: BindingPropagation.Key) -> FieldTable {
            propagation.arguments(of: key, from: downstream, origin: "\(id.vhost):\(id.name) \(suffix)")
        }
        switch change {
        case .bind(let key):
            return .exchangeBind(
                ExchangeBind(
                    destination: name, source: id.source, routingKey: String(decoding: key.routingKey),
                    arguments: arguments(key)))
        case .unbind(let key):
            return .exchangeUnbind(
                ExchangeUnbind(
                    destination: name, source: id.source, routingKey: String(decoding: key.routingKey),
                    arguments: arguments(key)))
        }
    }
}

extension LinkConnection {
    var clusterVhost: ClusterVhost { ClusterVhost(serverProperties: serverProperties, vhost: uri.vhost ?? "/") }

    /// Sends a passive declaration, and tells whether its object exists. Any other refusal fails the connection.
    func exists(_ passiveDeclare: Method, then next: @escaping (Bool) -> Void) {
        ask(passiveDeclare) { [self] result in
            guard case .failure(let channelError) = result else { return next(true) }
            if channelError.code == ReplyCode.notFound.rawValue { next(false) } else { fail(channelError.text) }
        }
    }

    func hasExchange(_ name: String, then next: @escaping (Bool) -> Void) {
        exists(.exchangeDeclare(ExchangeDeclare(exchange: name, passive: true)), then: next)
    }
}
