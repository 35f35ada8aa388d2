import AMQP
import Links
import Primitives
import Topology

struct LinkRoute {
    /// How the link reaches its source or target. The raw value is the prefix of a `SimulatedDialer` host name.
    enum End: String { case local, node, foreign }

    enum Kind: Equatable {
        case queue
        /// A shovel from a queue to an exchange with two queues.
        case fanOut
        /// A shovel from a stream, with its `x-stream-offset` if it has one.
        case stream(start: String?)
        /// An exchange federation link, whose source is the queue that the link declares for itself.
        case federatedExchange
        case federatedQueue
    }

    private static let all = [
        LinkRoute(name: "shovel-local", from: .local, to: .local),
        LinkRoute(name: "shovel-push", from: .local, to: .node, isStatic: true),
        LinkRoute(name: "shovel-fanout", from: .node, to: .node, kind: .fanOut),
        LinkRoute(name: "shovel-foreign", from: .foreign, to: .local),
        LinkRoute(name: "shovel-stream-first", from: .node, to: .local, kind: .stream(start: "first")),
        LinkRoute(name: "shovel-stream-next", from: .local, to: .node, kind: .stream(start: nil)),
        LinkRoute(name: "shovel-stream-foreign", from: .foreign, to: .local, kind: .stream(start: "first")),
        LinkRoute(name: "shovel-stream-amqp10", from: .local, to: .local, kind: .stream(start: nil), usesAMQP10: true),
        LinkRoute(name: "federated-exchange", from: .node, to: .local, kind: .federatedExchange),
        LinkRoute(name: "federated-queue", from: .node, to: .local, kind: .federatedQueue),
    ]

    /// Returns two shovels from queues, one from a stream and one federation link, which keeps a run short. A planted
    /// bug gets the routes that can show it.
    static func choose(for plant: PlantedBug?, with random: inout SeededRandom) -> [LinkRoute] {
        switch plant {
        case .shovelForgetsPosition?: return [all[4]]
        case .federationUnbindsEarly?: return [all[8]]
        case let plant? where plant.needsShovels: return Array(all[...3])
        default:
            let ranges = [0..<2, 2..<4, 4..<8, 8..<10] as [Range<Int>]
            return ranges.map { all[$0.lowerBound + Int(random.next(below: UInt64($0.count)))] }
        }
    }

    /// Whether a queue belongs to a route, so that other clients must leave it alone.
    static func isQueue(_ name: String) -> Bool { name.hasPrefix("shovel-") || name.hasPrefix("federat") }

    var name: String
    var from: End
    var to: End
    var kind = Kind.queue
    var usesAMQP10 = false
    var isStatic = false

    var source: String { "\(name)-source" }
    var targets: [String] { kind == .fanOut ? ["\(name)-target", "\(name)-second"] : ["\(name)-target"] }
    /// Whether each message must arrive exactly once.
    var isExact: Bool { from != .foreign }
    var readsStream: Bool { if case .stream = kind { true } else { false } }
    var queues: [String] { kind == .federatedExchange ? targets : [source] + targets }

    /// Returns the name under which the checker knows a queue of this route; nil for another queue.
    func alias(of queue: String) -> String? {
        if queue.hasPrefix("federation: \(upstreamExchange) ") { return source }
        return queue.hasPrefix(name) ? queue : nil
    }

    private var upstreamExchange: String { "\(name)-upstream" }

    var exchanges: [(name: String, queues: [String])] {
        switch kind {
        case .fanOut: [(name, targets)]
        case .federatedExchange: [(name, targets), (upstreamExchange, [])]
        case .queue, .stream, .federatedQueue: []
        }
    }

    var publish: BasicPublish {
        kind == .federatedExchange ? BasicPublish(exchange: upstreamExchange) : BasicPublish(routingKey: source)
    }

    var id: LinkID {
        guard component == .upstream else {
            return LinkID(.shovel, vhost: isStatic ? StaticShovel.vhost : "/", name: name)
        }
        let isExchange = kind == .federatedExchange
        var id = LinkID(
            isExchange ? .exchange : .queue, vhost: "/", name: isExchange ? name : targets[0], upstream: name)
        id.source = isExchange ? upstreamExchange : source
        return id
    }

    var component: LinkParameter.Component {
        kind == .federatedExchange || kind == .federatedQueue ? .upstream : .shovel
    }

    var policy: PolicyRecord? {
        guard component == .upstream else { return nil }
        return PolicyRecord(
            kind: .user, vhost: "/", name: name, pattern: "^\(id.name)$",
            scope: kind == .federatedExchange ? .exchanges : .queues,
            definition: ["federation-upstream": .string(name)])
    }

    func definition(nodes: [NodeID], prefetch: Int64) -> TopologyValue {
        func uris(_ end: End) -> TopologyValue {
            guard end != .local else { return .string("amqp://") }
            return .list(nodes.map { .string("amqp://\(end.rawValue)-\($0.rawValue)?heartbeat=2") })
        }
        guard component == .shovel else {
            return .table([
                "uri": uris(from), id.kind.rawValue: .string(id.source), "prefetch-count": .int(prefetch),
                "reconnect-delay": .int(1),
            ])
        }
        var arguments = TopologyArguments()
        if case .stream(let start?) = kind { arguments = ["x-stream-offset": .string(start)] }
        return .table([
            "src-uri": uris(from), "src-protocol": .string(usesAMQP10 ? "amqp10" : "amqp091"),
            usesAMQP10 ? "src-address" : "src-queue": .string(usesAMQP10 ? "/queues/\(source)" : source),
            "src-predeclared": .bool(true),
            "src-consumer-args": .table(arguments), "src-prefetch-count": .int(prefetch), "reconnect-delay": .int(1),
            "dest-uri": uris(to), "dest-predeclared": .bool(true),
            kind == .fanOut ? "dest-exchange" : "dest-queue": .string(kind == .fanOut ? name : targets[0]),
        ])
    }
}
