import Primitives
package import Topology

/// What a principal can find and do in a virtual host. This is the only place that checks permissions for resources.
package struct Access {
    let broker: BrokerLoop
    package let vhost: String
    /// The connection whose exclusive queues are accessible; nil for a request without a connection.
    let connection: GatewayConnection?
    private let requester: Principal?

    /// For a request without a connection.
    package init(_ broker: BrokerLoop, _ principal: Principal, vhost: String) {
        (self.broker, self.vhost, connection, requester) = (broker, vhost, nil, principal)
    }

    init(_ connection: GatewayConnection) {
        (broker, vhost, self.connection, requester) = (connection.broker, connection.vhost, connection, nil)
    }

    /// A connection's principal is not copied, because the client can renew it.
    private var principal: Principal { connection?.principal ?? requester ?? .nobody }
    package var user: String { principal.name }
    var topology: Topology { broker.node.topology }

    // MARK: Finding

    /// The name that a queue has, or gets.
    package func plain(queue name: String) -> String { topology.plainName(queue: name, vhost: vhost) }
    func plain(exchange name: String) -> String { topology.plainName(exchange: name, vhost: vhost) }

    /// Whether this node knows a queue of this name. No permission is checked.
    package func hasQueue(named name: String) -> Bool { topology.queue(name, vhost: vhost) != nil }

    /// The queue of this name, which the user may use so. Who may not is not told whether it is there.
    ///
    /// - Parameter kind: nil when any right will do.
    package func queue(named name: String, _ kind: PermissionKind?) throws(Refusal) -> QueueRecord {
        if let kind { try check(kind, queue: name) } else { try checkAny(name, .queue(name, vhost: vhost)) }
        guard let record = topology.queue(name, vhost: vhost) else { throw .missing(.queue(name, vhost: vhost)) }
        try checkExclusive(record)
        return record
    }

    /// Exclusive queues are for the connection that declared them.
    func isOpen(_ record: QueueRecord) -> Bool {
        record.exclusiveOwner == nil || record.exclusiveOwner == connection?.owner
    }

    func checkExclusive(_ record: QueueRecord) throws(Refusal) {
        guard isOpen(record) else { throw .exclusive(.queue(record.name, vhost: vhost)) }
    }

    // MARK: Permissions

    package func allows(_ kind: PermissionKind, queue name: String) -> Bool { allows(kind, .queue, name) }
    package func allows(_ kind: PermissionKind, exchange name: String) -> Bool { allows(kind, .exchange, name) }

    private func allows(_ kind: PermissionKind, _ resource: AccessQuestion.ResourceKind, _ name: String) -> Bool {
        let principal = principal
        guard let authorization = principal.authorization else {
            return principal.permissions(in: vhost, topology)?.allows(kind, name) ?? false
        }
        let name = name.isEmpty && resource == .exchange ? "amq.default" : name
        return authorization.allows(.resource(vhost: vhost, resource, name: name, kind), now: broker.now)
    }

    /// Whether the user has lost a permission that it is using. A backend is not asked again for that.
    func isRevoked(_ kind: PermissionKind, queue name: String) -> Bool {
        guard let authorization = principal.authorization else { return !allows(kind, queue: name) }
        return authorization.revokes(.resource(vhost: vhost, .queue, name: name, kind))
    }

    package func check(_ kind: PermissionKind, queue name: String) throws(Refusal) {
        guard allows(kind, queue: name) else { throw refused(kind, .queue(name, vhost: vhost)) }
    }

    /// Goes on after a failed check, so that a login backend is asked about all queues together.
    func check(_ kinds: [PermissionKind], queues names: [String]) throws(Refusal) {
        var first: Refusal?
        for name in names {
            for kind in kinds where !allows(kind, queue: name) {
                first = first ?? refused(kind, .queue(name, vhost: vhost))
            }
        }
        if let first { throw first }
    }

    package func check(_ kind: PermissionKind, exchange name: String) throws(Refusal) {
        guard allows(kind, exchange: name) else {
            throw refused(kind, .exchange(name.isEmpty ? "amq.default" : name, vhost: vhost))
        }
    }

    /// Checks that the user has any permission for a resource, as RabbitMQ does before it says whether that exists.
    func checkAny(_ name: String, _ resource: TopologyResource) throws(Refusal) {
        let kind: AccessQuestion.ResourceKind = if case .exchange = resource { .exchange } else { .queue }
        guard PermissionKind.allCases.contains(where: { allows($0, kind, name) }) else {
            throw refused(.configure, resource)
        }
    }

    /// Checks that the user may publish to a topic exchange with this key, or bind to it. Other exchanges take any.
    func check(_ kind: PermissionKind, key: String, of exchange: ExchangeRecord?) throws(Refusal) {
        guard let exchange, exchange.routingType == .topic else { return }
        let question = AccessQuestion.topic(vhost: vhost, exchange: exchange.name, key: key, kind)
        let rule = principal.topicPermissions(exchange: exchange.name, in: vhost, topology)
        let isAllowed =
            principal.authorization?.allows(question, now: broker.now)
            ?? rule.map { (connection?.clientID?.permissions($0) ?? $0).allows(kind, key) } ?? true
        guard isAllowed else { throw .forbidden("\(question) refused for user '\(user)'") }
    }

    /// Checks all that RabbitMQ asks of a client that binds a queue of its own to an exchange and consumes from it.
    package func checkSubscribing(to exchange: String, key: String, through queue: String) throws(Refusal) {
        for kind in PermissionKind.allCases { try check(kind, queue: queue) }
        try check(.read, exchange: exchange)
        try check(.read, key: key, of: topology.exchange(exchange, vhost: vhost))
    }

    /// Whether a topic permission limits the keys with which the user may use an exchange.
    package func hasTopicPermissions(for exchange: String) -> Bool {
        principal.authorization != nil || principal.topicPermissions(exchange: exchange, in: vhost, topology) != nil
    }

    // MARK: Backends that answer later

    /// Whether a check has failed only because the user's backend has not been asked yet.
    package var isUndecided: Bool { principal.authorization?.hasUndecided ?? false }

    /// Asks the user's backend what the checks so far could not decide. See ``Authorization``.
    ///
    /// - Parameter retry: called later, when the checks can be repeated.
    /// - Returns: false, without calling `retry`, if everything was decided.
    package func awaitDecisions(_ retry: @escaping () -> Void) -> Bool {
        principal.authorization?.askUndecided(for: user, on: broker, retry) ?? false
    }

    /// Calls `done`, now or later, once `checks` needs no more answers from the user's backend.
    ///
    /// - Parameter checks: is called repeatedly, and must have no other effect.
    package func whenDecided(_ checks: @escaping () -> Void, _ done: @escaping () -> Void) {
        whenDecided(checks, done, rounds: Access.roundLimit)
    }

    /// More rounds than any operation needs, unless its answers are forgotten faster than they come.
    static let roundLimit = 256

    private func whenDecided(_ checks: @escaping () -> Void, _ done: @escaping () -> Void, rounds: Int) {
        guard principal.authorization != nil, rounds > 0 else { return done() }
        checks()
        if !awaitDecisions({ whenDecided(checks, done, rounds: rounds - 1) }) { done() }
    }

    private func refused(_ kind: PermissionKind, _ resource: TopologyResource) -> Refusal {
        .forbidden("\(kind) access to \(resource) refused for user '\(user)'")
    }
}

/// The identifier of an MQTT client, which topic permissions may refer to.
package final class ClientIdentifier {
    package let text: String
    /// The permissions that were last compiled for it. An optional would take their space in every connection.
    private var compiled: [(general: TopicPermissions, own: TopicPermissions)] = []

    package init(_ text: String) { self.text = text }

    fileprivate func permissions(_ rule: TopicPermissions) -> TopicPermissions {
        if let last = compiled.first, last.general == rule { return last.own }
        guard let own = rule.forClient(text) else { return rule }
        compiled = [(rule, own)]
        return own
    }
}
