import AMQP
import AMQP10
import Gateway
import Messages
import Primitives
import Topology

/// Finds the messages that a shovel within this cluster would publish to its own source queue, directly or through
/// other shovels. They would come back for ever, and leave a copy in each other queue on their way.
///
/// Each message is routed before it is sent, because the route depends on the message and on the present bindings.
struct LoopGuard {
    /// The number of routing attempts. A random exchange that only sometimes returns a message is no endless loop.
    private static let routingAttempts = 64
    /// The maximum number of cached routes that are known not to loop.
    private static let cacheLimit = 256

    /// The most steps that are followed through other shovels.
    private static let stepLimit = 256

    private typealias Route = LocalShovels.Route

    /// A queue that the message reaches, and its route there.
    private struct Step: Hashable {
        var queue: GroupID
        var route: Route
        /// Whether an exchange has routed the message to several queues so far.
        var isCopied: Bool
    }

    private let sourceVhost: String
    private let targetVhost: String
    private let source: String
    private let isSourceAnAddress: Bool
    /// The exchange and routing key of an AMQP 1.0 target's address.
    private let targetRoute: (exchange: String, key: String?)?
    private let context: LinkContext
    private var loopFreeRoutes: Set<Route> = []
    /// The version of the metadata for which `loopFreeRoutes` and `problem` hold.
    private var checkedAtIndex: LogIndex?
    private var shovels: LocalShovels

    /// Why the shovel holds a message back; nil if it does not.
    private(set) var problem: String?

    /// Returns nil unless the shovel has no limit and both of its ends are in this cluster.
    init?(from: LinkURI, queue: SourceQueue, to: LinkURI, _ options: LinkOptions, _ context: LinkContext) {
        guard options.mayLoop, from.host == nil, to.host == nil else { return nil }
        sourceVhost = from.vhost ?? "/"
        targetVhost = to.vhost ?? "/"
        shovels = context.localShovels
        source = queue.name
        isSourceAnAddress = options.amqp10Source != nil
        self.context = context
        targetRoute = options.amqp10Target.flatMap(AMQP10Address.route)
    }

    /// Lets the window send its messages up to the first one that would loop.
    mutating func admitLoopFreeMessages(_ window: inout TransferWindow) {
        let version = context.gateway.node.topology.lastApplied
        let hasChanged = version != checkedAtIndex || shovels !== context.localShovels
        if hasChanged {
            loopFreeRoutes = []
            checkedAtIndex = version
            shovels = context.localShovels
        }
        guard hasChanged || problem == nil || !window.isHoldingBack else { return }
        problem = nil
        window.admit(again: hasChanged) { !wouldLoop($0) }
    }

    private mutating func wouldLoop(_ message: LinkMessage) -> Bool {
        let route = route(of: message)
        // The target removes `BCC`, so that header can return a message only once.
        let otherKeys = message.routingKeys(inHeader: "CC")
        let isKnownNotToLoop = otherKeys.isEmpty && message.origin == nil && loopFreeRoutes.contains(route)
        if isKnownNotToLoop { return false }
        let exchange = String(decoding: route.exchange)
        for _ in 0..<LoopGuard.routingAttempts {
            var isCacheable = true
            let doesReturn = returnsToSource(message, sentWith: route) { route, vhost in
                let routing = context.gateway.routeInternally(
                    to: String(decoding: route.exchange), in: vhost, key: route.key,
                    otherKeys: route.exchange.isEmpty ? [] : otherKeys
                ) { message.routingProperties }
                if routing?.isCacheable == false { isCacheable = false }
                return routing?.queues ?? []
            }
            guard doesReturn else {
                if loopFreeRoutes.count == LoopGuard.cacheLimit { loopFreeRoutes = [] }
                if isCacheable { loopFreeRoutes.insert(route) }
                return false
            }
            if isCacheable { break }
        }
        problem =
            "exchange '\(exchange)' routes the key '\(String(decoding: route.key))' back to the shovel's source, so "
            + "the message would circle for ever; change the bindings or the shovel's destination"
        return true
    }

    /// Whether the message reaches the source at once, or is copied in a ring of shovels that leads back there.
    private func returnsToSource(
        _ message: LinkMessage, sentWith first: Route, routing: (Route, _ vhost: String) -> [GroupID]
    ) -> Bool {
        let sources = sourceQueues
        let queues = routing(first, targetVhost)
        guard !sources.isEmpty else { return false }
        if sources.allSatisfy(queues.contains) { return true }
        let storedRoute = message.origin.map { Route(exchange: $0.exchange, key: $0.key) } ?? first
        var steps = queues.map { Step(queue: $0, route: storedRoute, isCopied: queues.count > 1) }
        var visited = Set<Step>()
        while visited.count < LoopGuard.stepLimit, let step = steps.popLast() {
            guard let hop = shovels.hop(from: step.queue, in: context.gateway.node.topology),
                visited.insert(step).inserted
            else { continue }
            let route = hop.route(ofMessageWith: step.route)
            if step.isCopied && route == first && sources.contains(step.queue) { return true }
            let next = routing(route, hop.vhost)
            steps += next.map {
                Step(queue: $0, route: hop.keepsRouting ? step.route : route, isCopied: step.isCopied || next.count > 1)
            }
        }
        return false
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
        let topology = context.gateway.node.topology
        let vhost = sourceVhost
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
    fileprivate var routingProperties: BasicProperties {
        var converted = [self]
        if format == .amqp10 { converted.convertToAMQP091() }
        return (try? converted[0].properties.withUnsafeBytes { try BasicProperties(decoding: $0) }) ?? BasicProperties()
    }

    func routingKeys(inHeader name: String) -> [Bytes] {
        var isPresent = false
        properties.withUnsafeBytes { raw in
            try? PropertyScan(raw).forEachHeader(in: raw) { headerName, _ in
                if headerName.elementsEqual(name.utf8) { isPresent = true }
            }
        }
        guard isPresent, case .array(let values)? = routingProperties.headers?[name] else { return [] }
        return values.compactMap(\.longString)
    }
}
