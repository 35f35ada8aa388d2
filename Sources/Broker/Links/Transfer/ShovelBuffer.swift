import AMQP
import Primitives
import Topology

/// The durable queue that a shovel keeps at its source, so that it misses no message of an exchange while it is away.
struct ShovelBuffer {
    /// The declaration as release 0.5.0 sends it, with `ShovelQueue.formerExpiry`.
    private let formerDeclaration: QueueDeclare
    let bindings: [QueueBind]

    var name: String { formerDeclaration.queue }

    /// Returns nil for a shovel that has no queue of its own.
    init?(_ id: LinkID, token: UInt64, _ definition: ShovelDefinition) {
        if case .exchange(let exchange, let key) = definition.source {
            let suffix = token ^ UInt64(CRC32C.checksum(Bytes("\(exchange)\0\(key)")))
            let name = "\(ShovelQueue.prefix)\(id.name.clipped(toBytes: 200)) \(String(suffix, radix: 16))"
            formerDeclaration = QueueDeclare(
                queue: name, durable: true, arguments: ["x-expires": .int64(ShovelQueue.formerExpiry)])
            bindings = [QueueBind(queue: name, exchange: exchange, routingKey: key)]
            return
        }
        // A static shovel declares such a queue in place of one that the server names.
        let declarations = definition.sourceDeclarations.compactMap { method -> QueueDeclare? in
            guard case .queueDeclare(let declaration) = method,
                ShovelQueue.isFormerExpiry(declaration.arguments["x-expires"]?.integer, of: declaration.queue)
            else { return nil }
            return declaration
        }
        guard let declaration = declarations.first else { return nil }
        formerDeclaration = declaration
        bindings = definition.sourceDeclarations.compactMap { method -> QueueBind? in
            guard case .queueBind(let binding) = method, binding.queue == declaration.queue else { return nil }
            return binding
        }
    }

    func isDeclared(by method: Method) -> Bool { method == .queueDeclare(formerDeclaration) }

    /// Declares the queue without an expiry, unless it exists with one.
    ///
    /// While a node of release 0.5.0 may take the shovel over, the preference is reversed, because that node would be
    /// refused a queue without the expiry.
    func declare(at source: LinkConnection, in topology: Topology, _ answer: @escaping LinkConnection.Answer) {
        var lasting = formerDeclaration
        lasting.arguments["x-expires"] = nil
        let (preferred, other) =
            topology.isEnabled(.lastingShovelQueues) ? (lasting, formerDeclaration) : (formerDeclaration, lasting)
        source.ask(.queueDeclare(preferred)) { result in
            guard case .failure(let refusal) = result, refusal.code == ReplyCode.preconditionFailed.rawValue else {
                return answer(result)
            }
            source.ask(.queueDeclare(other), answer)
        }
    }

    /// Later requests on the connection are sent after these have been answered.
    func unbind(at source: LinkConnection) {
        for binding in bindings {
            let request = QueueUnbind(
                queue: name, exchange: binding.exchange, routingKey: binding.routingKey, arguments: binding.arguments)
            source.ask(.queueUnbind(request)) { _ in }
        }
    }
}
