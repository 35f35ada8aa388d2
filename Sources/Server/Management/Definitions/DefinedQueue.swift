package import AMQP
import Gateway
import Primitives
package import Topology

package struct DefinedQueue: Hashable, Sendable {
    package var vhost: String
    package var name: String
    package var durable = true
    package var autoDelete = false
    /// The queue's `type` field, if given. The arguments need not repeat it as `x-queue-type`.
    package var type: QueueType?
    /// The `classic_defaults` field of Warren's exports.
    /// Without it, a queue that was declared without a type would get a quorum queue's defaults from an import.
    package var hasClassicDefaults = false
    package var arguments = FieldTable()
    package var user = ""
}

extension DefinedQueue {
    /// Validates the queue like a client's declaration.
    ///
    /// - Returns: the declaration with its valid arguments, and a refusal for each invalid one.
    /// - Throws: if dropping arguments cannot make the declaration valid.
    func declaration(_ loop: GatewayLoop) throws(Refusal) -> (QueueDeclaration, [Refusal]) {
        func declare(_ arguments: FieldTable) throws(Refusal) -> QueueDeclaration {
            try loop.declarer.declaration(
                QueueRequest(name, durable: durable, autoDelete: autoDelete, arguments: arguments), vhost: vhost,
                type: durable && !autoDelete ? type : nil, hasClassicDefaults: hasClassicDefaults,
                ignoresLocalNode: arguments["x-queue-leader-locator"]?.text != "client-local", user: user)
        }
        let originalRefusal: Refusal
        do {
            return (try declare(arguments), [])
        } catch {
            originalRefusal = error
        }
        // Checking arguments one by one is quadratic, so their number is bounded.
        let limit = 100
        var acceptedArguments = FieldTable(arguments.fields.filter { $0.name == "x-queue-type" })
        guard arguments.fields.count <= limit, var declaration = try? declare(acceptedArguments) else {
            throw originalRefusal
        }
        var problems: [Refusal] = []
        for field in arguments.fields where field.name != "x-queue-type" {
            do {
                declaration = try declare(FieldTable(acceptedArguments.fields + [field]))
                acceptedArguments.fields.append(field)
            } catch {
                let converted = FieldTable.Field(field.name, field.value.convertedFromString)
                if let retried = try? declare(FieldTable(acceptedArguments.fields + [converted])) {
                    declaration = retried
                    acceptedArguments.fields.append(converted)
                } else {
                    problems.append(error)
                }
            }
        }
        return (declaration, problems)
    }

    /// Assigns leaders round-robin unless `x-queue-leader-locator` is set, because an import has no client to be near.
    /// This applies only to queues with a replica on all `nodes`. Other queues already have balanced leaders.
    func assigningLeader(_ declaration: QueueDeclaration, nodes: Int, by isUp: (NodeID) -> Bool, _ number: Int)
        -> QueueDeclaration
    {
        guard arguments["x-queue-leader-locator"] == nil, case .quorum(let members, _) = declaration.placement else {
            return declaration
        }
        let candidates = members.filter { isUp($0) }
        guard members.count >= nodes, !candidates.isEmpty else { return declaration }
        var declaration = declaration
        declaration.placement = .quorum(members: members, preferredLeader: candidates[number % candidates.count])
        return declaration
    }
}

extension FieldValue {
    /// Converts a string that spells an integer or a Boolean, for tools that write all arguments as strings.
    fileprivate var convertedFromString: FieldValue {
        guard let text else { return self }
        return Int64(text).map { .int64($0) } ?? Bool(text.lowercased()).map { .bool($0) } ?? self
    }
}
