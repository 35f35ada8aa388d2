import AMQP
import Gateway
import Primitives
import Topology

/// The link of a federated exchange. It keeps a queue on the upstream that is bound as the downstream exchange is, and
/// publishes that queue's messages to the downstream exchange.
/// Two upstreams that lead to the same exchange share one queue, because its name does not include the upstream's. The
/// queue stays behind if the upstream is unreachable when the link is deleted, or if `uri` is changed to another
/// broker.
final class ExchangeFederationRole: LinkRole {
    /// A deleted upstream exchange loses its bindings without any notification, so the link regularly resends some.
    private static let refreshInterval = Interval.seconds(60)
    private static let refreshCount = 100

    let options: LinkOptions
    private let id: LinkID
    private let definition: UpstreamDefinition
    private let context: LinkContext
    /// The internal exchange that follows the downstream's bindings.
    private var currentExchange: InternalExchange?
    /// This cluster under its current name, by which cycles are detected.
    private let downstream: ClusterVhost
    private let state: LinkState
    /// See `UpstreamNames.cluster`. The clean-up needs it after the stored names are gone.
    private var clusterInQueueName: String
    /// The number of the internal exchange that the last connection did not finish.
    private var unfinishedExchangeNumber: Int64?
    /// The upstream's cluster and virtual host, as the current connection reports it.
    private var upstream: ClusterVhost?
    private let filter: FederationFilter
    /// Whether the last declaration of an `x-federation-upstream` exchange got no reply.
    private var isTypeDeclarationPending = false
    private var refreshedAt: Instant
    private var refreshOffset = 0

    init(_ id: LinkID, _ definition: UpstreamDefinition, _ context: LinkContext) {
        self.id = id
        self.definition = definition
        self.context = context
        options = LinkOptions(id, definition)
        let name = context.gateway.node.topology.federationName(configured: context.gateway.configuration.clusterName)
        downstream = ClusterVhost(cluster: name, vhost: id.vhost)
        state = LinkState(exchangeLink: id)
        clusterInQueueName = UpstreamNames(state.value(in: context.gateway.node.topology))?.cluster ?? name
        filter = FederationFilter(
            TopologyArguments(FederationNames.exchangeArguments(maxHops: definition.maxHops, downstream: downstream)))
        refreshedAt = context.now
    }

    var wantsMessages: Bool { true }

    private var topology: Topology { context.gateway.node.topology }
    private var storedNames: UpstreamNames? { UpstreamNames(state.value(in: topology)) }
    private var bindings: [Binding] { topology.bindings(source: id.name, vhost: id.vhost) }

    private func queueName(at source: LinkConnection) -> String {
        let clusterVhost = ClusterVhost(cluster: clusterInQueueName, vhost: id.vhost)
        return FederationNames.queue(from: id.source, in: source.clusterVhost.vhost, to: id.name, at: clusterVhost)
    }

    // MARK: Declaring

    func prepareSource(_ source: LinkConnection, done: @escaping (SourceQueue) -> Void) {
        upstream = source.clusterVhost
        let arguments = FederationNames.queueArguments(definition, serverProperties: source.serverProperties)
        ensureUpstreamExchange(at: source) { [self] in
            reserveExchange(for: source) { [self] number, olderNumbers in
                let queue = queueName(at: source)
                source.ensureQueue(queue, declaring: arguments) { [self] _ in
                    switchExchanges(of: queue, to: number, from: olderNumbers, at: source) { done(SourceQueue(queue)) }
                }
            }
        }
    }

    private func ensureUpstreamExchange(at source: LinkConnection, then next: @escaping () -> Void) {
        source.hasExchange(id.source) { [self] exists in
            guard !exists else { return next() }
            guard let downstreamExchange = topology.exchange(id.name, vhost: id.vhost) else {
                return source.fail("the federated exchange was deleted")
            }
            let declare = ExchangeDeclare(
                exchange: id.source, type: downstreamExchange.type.rawValue, durable: downstreamExchange.durable,
                autoDelete: downstreamExchange.autoDelete,
                arguments: FieldTable(downstreamExchange.arguments))
            source.require(.exchangeDeclare(declare)) { _ in next() }
        }
    }

    /// Stores the number of this connection's internal exchange first, so that any later runner can delete it.
    private func reserveExchange(
        for source: LinkConnection, then next: @escaping (Int64, _ olderNumbers: [Int64]) -> Void
    ) {
        var names = storedNames ?? UpstreamNames(cluster: clusterInQueueName, keepsQueue: false)
        clusterInQueueName = names.cluster
        names.keepsQueue = definition.keepsQueue
        if let unfinishedExchangeNumber, names.exchanges.last == unfinishedExchangeNumber,
            names.exchanges.count >= UpstreamNames.exchangeLimit
        {
            return next(unfinishedExchangeNumber, names.exchanges.dropLast())
        }
        let number = names.addExchange(at: context.gateway.node.wallTime)
        state.store(names.stored, on: context.gateway.node) { [self] isStored in
            guard source.isOpen else { return }
            guard isStored else { return source.fail("the names of the link's exchanges could not be stored") }
            unfinishedExchangeNumber = number
            next(number, names.exchanges.dropLast())
        }
    }

    /// Fills a new internal exchange, and then deletes the older ones.
    private func switchExchanges(
        of queue: String, to number: Int64, from olderNumbers: [Int64], at source: LinkConnection,
        then next: @escaping () -> Void
    ) {
        let exchange = InternalExchange(
            String(number), of: queue, id, maxHops: definition.maxHops, downstream: downstream, on: source)
        currentExchange = exchange
        exchange.update { [bindings] in $0.setAll(bindings) }
        // RabbitMQ and Warren 0.2.0 alternate between the suffixes A and B.
        let deleteRequests = (olderNumbers.map { String($0) } + ["A", "B"]).map {
            Method.exchangeDelete(ExchangeDelete(exchange: FederationNames.exchange($0, of: queue)))
        }
        if context.planted(.federationUnbindsEarly) { source.require(all: deleteRequests[...]) {} }
        declareInternalExchange(exchange.name, at: source) { [self] in
            exchange.fill { [self] in
                source.require(all: deleteRequests[...]) { [self] in
                    forgetExchanges(olderNumbers)
                    next()
                }
            }
        }
    }

    /// Removes deleted exchanges from the stored names. If this fails, the next connection deletes them again.
    private func forgetExchanges(_ deleted: [Int64]) {
        unfinishedExchangeNumber = nil
        guard !deleted.isEmpty, var names = storedNames else { return }
        names.exchanges.removeAll(where: deleted.contains)
        state.store(names.stored, on: context.gateway.node) { _ in }
    }

    /// An upstream without the federation plugin lacks the exchange type, and gets a fanout instead. RabbitMQ 4 refuses
    /// the type by closing the channel, and RabbitMQ 3 by closing the connection.
    private func declareInternalExchange(_ name: String, at source: LinkConnection, then next: @escaping () -> Void) {
        let arguments = FederationNames.exchangeArguments(maxHops: definition.maxHops, downstream: downstream)
        func declare(_ type: ExchangeType) -> Method {
            .exchangeDeclare(
                ExchangeDeclare(
                    exchange: name, type: type.rawValue, durable: true, autoDelete: true, internal: true,
                    arguments: arguments))
        }
        let declareFanout = { source.require(declare(.fanout)) { _ in next() } }
        isTypeDeclarationPending.toggle()
        guard isTypeDeclarationPending else { return declareFanout() }
        source.ask(declare(.federationUpstream)) { [self] result in
            isTypeDeclarationPending = false
            if case .success = result { next() } else { declareFanout() }
        }
    }

    func prepareTarget(_ target: LinkConnection, done: @escaping () -> Void) { done() }

    var needsCleanUp: Bool { !definition.keepsQueue }

    /// The internal exchanges are auto-delete, so deleting the queue deletes them too.
    func cleanUp(_ source: LinkConnection, _ reason: CleanUpReason, done: @escaping () -> Void) {
        source.require(.queueDelete(QueueDelete(queue: queueName(at: source)))) { _ in done() }
    }

    // MARK: Running

    func update(_ link: Link, topologyChanged: Bool) {
        if context.bindingChanges.needsFullResync {
            currentExchange?.update { [bindings] in $0.setAll(bindings) }
        } else if topologyChanged {
            let changes = context.bindingChanges.of(exchange: id.name, vhost: id.vhost)
            currentExchange?.update { for (binding, exists) in changes { $0.set(binding, exists: exists) } }
        }
        guard context.now - refreshedAt >= Self.refreshInterval else { return }
        refreshedAt = context.now
        let allBindings = bindings
        if refreshOffset >= allBindings.count { refreshOffset = 0 }
        let bindingsToResend = allBindings.dropFirst(refreshOffset).prefix(Self.refreshCount)
        refreshOffset += bindingsToResend.count
        currentExchange?.update { for binding in bindingsToResend { $0.resend(binding) } }
    }

    func rewrite(_ messages: inout [LinkMessage], from source: LinkURI, to target: LinkURI) {
        var hop: FieldTable = ["uri": .string(source.redacted), "exchange": .string(id.name)]
        hop.fields += upstream?.fields ?? []
        FederationHeaders.rewrite(&messages, trustsUserID: definition.trustsUserID) { message, headers in
            FederationHeaders.addExchangeHop(hop, isRedelivered: message.isRedelivered, to: &headers, filter: filter)
        }
        let exchange = Bytes(id.name)
        for index in messages.indices { messages[index].exchange = exchange }
    }
}
