import AMQP
import AMQP10
import AMQP10Server
import Gateway
import Messages
import Primitives
import Topology

/// Finds the messages that a shovel within one virtual host would publish to its own source queue. They would come
/// back for ever, and leave a copy in each other queue on their way.
///
/// Each message is routed before it is sent, because the route depends on the message and on the present bindings.
struct LoopGuard {
    /// A random exchange returns a message to the source only now and then, and that ends by itself.
    private static let trials = 64
    /// A route that is known not to loop is remembered, up to this many.
    private static let cacheLimit = 256

    private struct Route: Hashable {
        var exchange: Bytes
        var key: Bytes
    }

    private let vhost: String
    private let source: String
    private let isSourceAnAddress: Bool
    /// What an AMQP 1.0 target's address means.
    private let targetRoute: (exchange: String, key: String?)?
    private let context: LinkContext
    private var harmless: Set<Route> = []
    /// The version of the metadata for which `harmless` and `problem` hold.
    private var screenedAt: LogIndex?

    /// Why the shovel holds a message back; nil if it does not.
    private(set) var problem: String?

    /// Fails unless a shovel without a limit has both ends in the same virtual host of this cluster.
    init?(from: LinkURI, queue: SourceQueue, to: LinkURI, _ options: LinkOptions, _ context: LinkContext) {
        vhost = from.vhost ?? "/"
        guard options.mayLoop, from.host == nil, to.host == nil, vhost.hasSameBytes(as: to.vhost ?? "/") else {
            return nil
        }
        (source, isSourceAnAddress, self.context) = (queue.name, options.amqp10Source != nil, context)
        targetRoute = options.amqp10Target.flatMap(AMQP10Address.route)
    }

    /// Lets the window send its messages up to the first one that would loop.
    mutating func screen(_ window: inout TransferWindow) {
        let version = context.broker.node.topology.lastApplied
        let hasChanged = version != screenedAt
        if hasChanged { (harmless, screenedAt) = ([], version) }
        guard hasChanged || problem == nil || !window.isHoldingBack else { return }
        problem = nil
        window.admit(again: hasChanged) { !loops($0) }
    }

    private mutating func loops(_ message: LinkMessage) -> Bool {
        let route = route(of: message)
        // The target removes `BCC`, so that header can return a message only once.
        let otherKeys = route.exchange.isEmpty ? [] : message.routingKeys(inHeader: "CC")
        guard !otherKeys.isEmpty || !harmless.contains(route) else { return false }
        let (exchange, sources) = (String(decoding: route.exchange), sourceQueues)
        for _ in 0..<LoopGuard.trials {
            let routing = context.broker.routeInternally(to: exchange, in: vhost, key: route.key, otherKeys: otherKeys)
            {
                message.routingProperties
            }
            let (queues, isCacheable) = (routing?.queues ?? [], routing?.isCacheable ?? true)
            guard !sources.isEmpty, sources.allSatisfy(queues.contains) else {
                if harmless.count == LoopGuard.cacheLimit { harmless = [] }
                if isCacheable { harmless.insert(route) }
                return false
            }
            if isCacheable { break }
        }
        problem =
            "exchange '\(exchange)' routes the key '\(String(decoding: route.key))' back to the shovel's source, so "
            + "the message would circle for ever; change the bindings or the shovel's destination"
        return true
    }

    private func route(of message: LinkMessage) -> Route {
        guard let (exchange, key) = targetRoute else {
            return Route(exchange: message.exchange, key: message.routingKey)
        }
        let subject = { message.body.withUnsafeBytes { (try? AMQP10Message($0))?[.subject].text } }
        return Route(exchange: Bytes(exchange), key: Bytes(key ?? subject() ?? ""))
    }

    /// The source queue. An AMQP 1.0 source that names an exchange has a queue with an unknown name, which is reached
    /// if all queues with its binding are.
    private var sourceQueues: [GroupID] {
        let topology = context.broker.node.topology
        guard let (exchange, key) = isSourceAnAddress ? AMQP10Address.route(of: source) : ("", source) else {
            return []
        }
        guard !exchange.isEmpty else { return topology.queue(key ?? "", vhost: vhost).map { [$0.group] } ?? [] }
        return topology.bindings(source: exchange, vhost: vhost).compactMap { binding in
            guard case .queue(let name) = binding.destination, binding.routingKey == Bytes(key ?? ""),
                binding.arguments.fields.isEmpty
            else { return nil }
            return topology.queue(name, vhost: vhost)?.group
        }
    }
}

extension LinkMessage {
    /// The properties that an exchange sees.
    fileprivate var routingProperties: BasicProperties {
        var converted = [self]
        if format == .amqp10 { converted.convertToAMQP091() }
        return (try? converted[0].properties.withUnsafeBytes { try BasicProperties(decoding: $0) }) ?? BasicProperties()
    }

    /// The routing keys in the header `CC` or `BCC` of an AMQP 0-9-1 message.
    func routingKeys(inHeader name: String) -> [Bytes] {
        var isPresent = false
        properties.withUnsafeBytes { raw in
            try? PropertyScan(raw).forEachHeader(in: raw) { found, _ in
                if found.elementsEqual(name.utf8) { isPresent = true }
            }
        }
        guard isPresent, case .array(let values)? = routingProperties.headers?[name] else { return [] }
        return values.compactMap(\.longString)
    }
}
