import AMQP
package import Topology

/// A shovel from the configuration, as the metadata stores it: a shovel parameter outside all virtual hosts, where no
/// request can read or change it.
package struct StaticShovel: Equatable {
    /// No virtual host has this name.
    package static let vhost = ""

    /// The keys of a shovel parameter, and `src-declarations`, `dest-declarations` and `paused`.
    var definition: TopologyValue
    /// The nodes that had the shovel in their configuration when they last started, ascending.
    var nodes: [Int64]

    var stored: TopologyValue { .table(["definition": definition, "nodes": .list(nodes.map { .int($0) })]) }

    /// Returns why a shovel cannot run, without credentials; nil if it can.
    package static func problem(name: String, definition: TopologyValue) -> String? {
        guard name.utf8.count <= 240 else { return "the name must have at most 240 bytes" }
        do {
            _ = try StaticShovel(definition: definition, nodes: []).parse()
            return nil
        } catch {
            return "\(error)"
        }
    }

    func parse() throws(InvalidDefinition) -> (shovel: ShovelDefinition, isPaused: Bool) {
        let allFields = definition.asTable?.fields.map { ($0.name, $0.value) } ?? []
        let keys: Set = ["src-declarations", "dest-declarations", "paused"]
        let staticOnlyFields = TopologyArguments(allFields.filter { keys.contains($0.0) })
        let parameterFields = TopologyArguments(allFields.filter { !keys.contains($0.0) })
        let fields = try DefinitionFields(.table(staticOnlyFields), of: "the shovel's definition", keys: keys)
        var shovel = try ShovelDefinition(.table(parameterFields))
        shovel.sourceDeclarations = try StaticShovel.methods(fields, key: "src-declarations")
        shovel.targetDeclarations = try StaticShovel.methods(fields, key: "dest-declarations")
        return (shovel, try fields.flag("paused") ?? false)
    }

    private static func methods(_ fields: DefinitionFields, key: String) throws(InvalidDefinition) -> [Method] {
        guard let value = fields[key] else { return [] }
        guard case .list(let declarations) = value else { throw InvalidDefinition("'\(key)' must be a list") }
        var methods: [Method] = []
        for declaration in declarations { methods.append(try method(declaration)) }
        return methods
    }

    /// The link waits for every reply, so `nowait` has no effect, like the obsolete `ticket`.
    private static func method(_ value: TopologyValue) throws(InvalidDefinition) -> Method {
        let fields = try DefinitionFields(
            value, of: "a declaration",
            keys: [
                "method", "queue", "exchange", "source", "destination", "type", "routing_key", "arguments", "passive",
                "durable", "exclusive", "auto_delete", "internal", "nowait", "ticket",
            ])
        func name(_ key: String) throws(InvalidDefinition) -> String { try fields.name(key) ?? "" }
        func flag(_ key: String) throws(InvalidDefinition) -> Bool { try fields.flag(key) ?? false }
        let arguments = try fields.arguments("arguments")
        switch try fields.choice("method", among: ["exchange.declare", "exchange.bind", "queue.declare", "queue.bind"])
        {
        case "exchange.declare":
            return try .exchangeDeclare(
                ExchangeDeclare(
                    exchange: name("exchange"), type: fields.name("type") ?? "direct", passive: flag("passive"),
                    durable: flag("durable"), autoDelete: flag("auto_delete"), internal: flag("internal"),
                    arguments: arguments))
        case "exchange.bind":
            return try .exchangeBind(
                ExchangeBind(
                    destination: name("destination"), source: name("source"), routingKey: name("routing_key"),
                    arguments: arguments))
        case "queue.declare":
            return try .queueDeclare(
                QueueDeclare(
                    queue: name("queue"), passive: flag("passive"), durable: flag("durable"),
                    exclusive: flag("exclusive"), autoDelete: flag("auto_delete"), arguments: arguments))
        default:
            return try .queueBind(
                QueueBind(
                    queue: name("queue"), exchange: name("exchange"), routingKey: name("routing_key"),
                    arguments: arguments))
        }
    }
}

extension StaticShovel {
    init?(stored: TopologyValue) {
        guard let definition = stored.asTable?["definition"], case .list(let nodes)? = stored.asTable?["nodes"] else {
            return nil
        }
        self.init(definition: definition, nodes: nodes.compactMap { if case .int(let node) = $0 { node } else { nil } })
    }
}

extension ShovelDefinition {
    /// Reads a dynamic or a static shovel; nil if it is invalid.
    package init?(stored value: TopologyValue, vhost: String) {
        let shovel =
            vhost == StaticShovel.vhost
            ? try? StaticShovel(stored: value)?.parse().shovel : try? ShovelDefinition(value)
        guard let shovel else { return nil }
        self = shovel
    }
}
