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

    package func allows(_ kind: PermissionKind, _ name: String) -> Bool {
        principal.permissions(in: vhost, topology)?.allows(kind, name) ?? false
    }

    package func check(_ kind: PermissionKind, queue name: String) throws(Refusal) {
        guard allows(kind, name) else { throw refused(kind, .queue(name, vhost: vhost)) }
    }

    package func check(_ kind: PermissionKind, exchange name: String) throws(Refusal) {
        guard allows(kind, name) else {
            throw refused(kind, .exchange(name.isEmpty ? "amq.default" : name, vhost: vhost))
        }
    }

    /// Asks whether the user has any right to it, as RabbitMQ does from 4.3.1 on before it tells what is there.
    func checkAny(_ name: String, _ resource: TopologyResource) throws(Refusal) {
        guard PermissionKind.allCases.contains(where: { allows($0, name) }) else { throw refused(.configure, resource) }
    }

    /// Asks whether the user may publish to a topic exchange with this key, or bind from it; other exchanges take all.
    func check(_ kind: PermissionKind, key: String, of exchange: ExchangeRecord?) throws(Refusal) {
        guard let exchange, exchange.routingType == .topic,
            let rule = principal.topicPermissions(exchange: exchange.name, in: vhost, topology),
            !(connection?.clientID?.permissions(rule) ?? rule).allows(kind, key)
        else { return }
        throw .forbidden(
            "\(kind) access to topic '\(key)' in exchange '\(exchange.name)' in vhost '\(vhost)' refused for user "
                + "'\(user)'")
    }

    /// Checks all that RabbitMQ asks of a client that binds a queue of its own to an exchange and consumes from it.
    package func checkSubscribing(to exchange: String, key: String, through queue: String) throws(Refusal) {
        for kind in PermissionKind.allCases { try check(kind, queue: queue) }
        try check(.read, exchange: exchange)
        try check(.read, key: key, of: topology.exchange(exchange, vhost: vhost))
    }

    /// Whether a topic permission limits the keys with which the user may use an exchange.
    package func hasTopicPermissions(for exchange: String) -> Bool {
        principal.topicPermissions(exchange: exchange, in: vhost, topology) != nil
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
