import Primitives
package import Topology

/// Looks up resources in a virtual host for a principal. This is the only place that checks resource permissions.
package struct Access {
    let gateway: GatewayLoop
    package let vhost: String
    /// The connection whose exclusive queues are accessible; nil for a request without a connection.
    let connection: GatewayConnection?
    private let requester: Principal?

    package init(_ gateway: GatewayLoop, _ principal: Principal, vhost: String) {
        self.gateway = gateway
        self.vhost = vhost
        connection = nil
        requester = principal
    }

    init(_ connection: GatewayConnection) {
        gateway = connection.gateway
        vhost = connection.vhost
        self.connection = connection
        requester = nil
    }

    /// A connection's principal is not copied, because the client can renew it.
    private var principal: Principal { connection?.principal ?? requester ?? .nobody }
    package var user: String { principal.name }
    package var topology: Topology { gateway.node.topology }

    // MARK: Lookup

    package func normalizedName(queue name: String) -> String { topology.normalizedName(queue: name, vhost: vhost) }
    func normalizedName(exchange name: String) -> String { topology.normalizedName(exchange: name, vhost: vhost) }

    /// Whether this node knows a queue of this name. No permission is checked.
    package func hasQueue(named name: String) -> Bool { topology.queue(name, vhost: vhost) != nil }

    /// Looks up a queue. The permission is checked first, so an unauthorized user cannot learn whether it exists.
    ///
    /// - Parameter kind: the required permission; nil if any permission is enough.
    package func queue(named name: String, _ kind: PermissionKind?) throws(Refusal) -> QueueRecord {
        if let kind { try check(kind, queue: name) } else { try checkAny(name, .queue(name, vhost: vhost)) }
        guard let record = topology.queue(name, vhost: vhost) else { throw .missing(.queue(name, vhost: vhost)) }
        try checkExclusive(record)
        return record
    }

    /// Whether the queue is accessible. An exclusive queue is accessible only to the connection that declared it.
    func isOpen(_ record: QueueRecord) -> Bool {
        record.exclusiveOwner == nil || record.exclusiveOwner == connection?.owner
    }

    func checkExclusive(_ record: QueueRecord) throws(Refusal) {
        guard isOpen(record) else { throw .exclusive(.queue(record.name, vhost: vhost)) }
    }

    // MARK: Permissions

    /// Whether the user may store messages with any `user_id` and address. Administrators could anyway, by a restore.
    package var mayImpersonate: Bool {
        principal.hasTag("impersonator", topology) || principal.hasTag("administrator", topology)
    }

    package func allows(_ kind: PermissionKind, queue name: String) -> Bool { decision(kind, .queue, name) == .allowed }

    package func allows(_ kind: PermissionKind, exchange name: String) -> Bool {
        decision(kind, .exchange, name) == .allowed
    }

    package func decision(_ kind: PermissionKind, _ resource: PermissionRequest.ResourceKind, _ name: String)
        -> AccessDecision
    {
        let principal = principal
        // The delay queue holds the messages of all delayed-message exchanges, including those the user may not read.
        if resource == .queue, name == QueueRecord.delayQueueName, !principal.hasTag("administrator", topology) {
            return AccessDecision(isAllowed: false)
        }
        guard let authorization = principal.authorization else {
            return AccessDecision(isAllowed: principal.permissions(in: vhost, topology)?.allows(kind, name) ?? false)
        }
        let name = name.isEmpty && resource == .exchange ? "amq.default" : name
        return authorization.decision(on: .resource(vhost: vhost, resource, name: name, kind), now: gateway.now)
    }

    /// Chooses the permission to check where any of several is enough. Returns nil if all are denied.
    func bestPermission(of kinds: [PermissionKind], _ resource: PermissionRequest.ResourceKind, _ name: String)
        -> PermissionKind?
    {
        kinds.first { decision($0, resource, name) == .allowed }
            ?? kinds.first { decision($0, resource, name) == .unavailable }
    }

    /// Whether the user has lost a permission that it is using. A backend is not asked again for that.
    package func isRevoked(_ kind: PermissionKind, queue name: String) -> Bool {
        guard let authorization = principal.authorization else { return !allows(kind, queue: name) }
        return authorization.revokes(.resource(vhost: vhost, .queue, name: name, kind))
    }

    package func check(_ kind: PermissionKind, queue name: String) throws(Refusal) {
        try require(decision(kind, .queue, name), kind, .queue(name, vhost: vhost))
    }

    /// Continues after a failed check, so that a login backend is asked about all queues together.
    package func check(_ kinds: [PermissionKind], queues names: [String]) throws(Refusal) {
        var firstRefusal: Refusal?
        for name in names {
            for kind in kinds {
                do { try check(kind, queue: name) } catch { firstRefusal = firstRefusal ?? error }
            }
        }
        if let firstRefusal { throw firstRefusal }
    }

    package func check(_ kind: PermissionKind, exchange name: String) throws(Refusal) {
        try require(decision(kind, .exchange, name), kind, .exchange(name.isEmpty ? "amq.default" : name, vhost: vhost))
    }

    /// Checks that a binding shows the user nothing new of other virtual hosts.
    func checkEvents(of binding: Binding) throws(Refusal) {
        let exchange = binding.source
        guard exchange == ExchangeRecord.eventsName, !gateway.configuration.opensEventsToAll,
            !principal.hasTag("monitoring", topology),
            !principal.hasTag("administrator", topology),
            !topology.bindings(source: exchange, vhost: vhost).contains(binding)
        else { return }
        throw .forbidden(
            "binding to '\(exchange)' needs the tag 'monitoring' for user '\(user)', or the plugin "
                + "rabbitmq_event_exchange")
    }

    /// Checks that the user has any permission for a resource, as RabbitMQ does before it says whether that exists.
    package func checkAny(_ name: String, _ resource: TopologyResource) throws(Refusal) {
        let kind: PermissionRequest.ResourceKind = if case .exchange = resource { .exchange } else { .queue }
        let permission = bestPermission(of: PermissionKind.allCases, kind, name) ?? .configure
        try require(decision(permission, kind, name), permission, resource)
    }

    /// Whether topic permissions apply. MQTT and STOMP clients use their exchange for topics whatever its type is.
    func hasTopics(_ exchange: ExchangeRecord) -> Bool {
        exchange.routingType == .topic
            || (!exchange.name.isEmpty
                && (exchange.name == gateway.configuration.mqtt.exchange
                    || exchange.name == gateway.configuration.stomp.topicExchange))
    }

    /// Checks that the user may publish to an exchange with this key (`.write`), or bind to it (`.read`).
    package func check(_ kind: PermissionKind, key: String, of exchange: ExchangeRecord?) throws(Refusal) {
        guard let exchange, hasTopics(exchange) else { return }
        // A binding to an exchange of any other type can receive every topic.
        let matchesByKey = kind == .write || exchange.routingType == .topic || exchange.routingType == .direct
        try check(kind, topic: matchesByKey ? key : "#", of: exchange.name)
    }

    /// Checks a topic permission by the exchange's name, whether or not there is such a topic exchange.
    func check(_ kind: PermissionKind, topic key: String, of exchange: String) throws(Refusal) {
        let request = PermissionRequest.topic(vhost: vhost, exchange: exchange, key: key, kind)
        let decision: AccessDecision
        if let authorization = principal.authorization {
            decision = authorization.decision(on: request, now: gateway.now)
        } else {
            guard let rule = principal.topicPermissions(exchange: exchange, in: vhost, topology) else { return }
            decision = AccessDecision(isAllowed: (connection?.clientID?.permissions(rule) ?? rule).allows(kind, key))
        }
        guard decision == .allowed else { throw refusal(decision, of: request.description) }
    }

    /// Checks an MQTT subscription as RabbitMQ does, where the client binds a queue of its own and consumes from it.
    package func checkSubscribing(to exchange: String, key: String, through queue: String) throws(Refusal) {
        for kind in PermissionKind.allCases { try check(kind, queue: queue) }
        try check(.read, exchange: exchange)
        try check(.read, topic: key, of: exchange)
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
    /// An open connection waits for a backend that fails, because most protocols can report that only by closing.
    ///
    /// - Parameter retry: called later, when the checks can be repeated.
    /// - Returns: false, without calling `retry`, if everything was decided.
    package func awaitDecisions(_ retry: @escaping () -> Void) -> Bool {
        guard let authorization = principal.authorization else { return false }
        let deadline = gateway.now + Access.outageTimeout
        let mayWait = {
            connection?.isOpen == true && connection?.isManagementRequest == false && gateway.now < deadline
        }
        return authorization.askUndecided(for: user, on: gateway, retryingWhile: mayWait, retry)
    }

    private static let outageTimeout = Interval.seconds(15)

    /// Calls `done`, now or later, once `checks` needs no more answers from the user's backend. A backend that fails
    /// is not asked again.
    ///
    /// - Parameter checks: is called repeatedly, and must have no other effect.
    package func whenDecided(_ checks: @escaping () -> Void, _ done: @escaping () -> Void) {
        whenDecided(checks, done, rounds: Access.roundLimit)
    }

    /// Ends the retries if answers are evicted from the cache faster than they arrive. No operation needs this many.
    static let roundLimit = 256

    private func whenDecided(_ checks: @escaping () -> Void, _ done: @escaping () -> Void, rounds: Int) {
        guard let authorization = principal.authorization, rounds > 0 else { return done() }
        checks()
        let retry = { whenDecided(checks, done, rounds: rounds - 1) }
        if !authorization.askUndecided(for: user, on: gateway, retryingWhile: { false }, retry) { done() }
    }

    private func require(
        _ decision: AccessDecision, _ kind: PermissionKind, _ resource: @autoclosure () -> TopologyResource
    ) throws(Refusal) {
        guard decision == .allowed else { throw refusal(decision, of: "\(kind) access to \(resource())") }
    }

    private func refusal(_ decision: AccessDecision, of access: String) -> Refusal {
        decision == .unavailable ? .backendUnavailable(access) : .forbidden("\(access) refused for user '\(user)'")
    }
}

/// The identifier of an MQTT client, which topic permissions may refer to.
package final class ClientIdentifier {
    package let text: String
    /// The permissions last compiled for this client. An array, because an optional would enlarge every connection.
    private var compiledPermissions: [(template: TopicPermissions, forThisClient: TopicPermissions)] = []

    package init(_ text: String) { self.text = text }

    fileprivate func permissions(_ rule: TopicPermissions) -> TopicPermissions {
        if let last = compiledPermissions.first, last.template == rule { return last.forThisClient }
        guard let forThisClient = rule.forClient(text) else { return rule }
        compiledPermissions = [(rule, forThisClient)]
        return forThisClient
    }
}
