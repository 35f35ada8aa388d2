import AMQP
import Primitives
import Topology

/// A change of the cluster metadata, in the format of RabbitMQ's event exchange. Only exchange events name an acting
/// user, which is the one stored in the exchange's record.
struct MetadataEvent {
    let name: String
    let headers: FieldTable

    private init(_ name: String, _ headers: FieldTable) {
        self.name = name
        self.headers = headers
    }

    /// Returns no events for a change that has no RabbitMQ equivalent.
    static func events(of change: TopologyChange) -> [MetadataEvent] {
        switch change {
        case .virtualHostCreated(let name): [MetadataEvent("vhost.created", ["name": .string(name)])]
        case .virtualHostDeleted(let name): [MetadataEvent("vhost.deleted", ["name": .string(name)])]
        case .exchangeCreated(let exchange): [MetadataEvent("exchange.created", exchange.eventHeaders)]
        case .exchangeDeleted(let exchange): [MetadataEvent("exchange.deleted", exchange.eventHeaders)]
        case .queueCreated(let queue): queue.isMQTTStore ? [] : [MetadataEvent("queue.created", queue.eventHeaders)]
        case .queueDeleted(let queue): queue.isMQTTStore ? [] : [MetadataEvent("queue.deleted", queue.eventHeaders)]
        case .bindingCreated(let binding): [MetadataEvent("binding.created", binding.eventHeaders)]
        case .bindingDeleted(let binding): [MetadataEvent("binding.deleted", binding.eventHeaders)]
        case .policySet(let policy): [MetadataEvent("policy.set", policy.eventHeaders)]
        case .policyCleared(let policy):
            [
                MetadataEvent(
                    policy.kind == .operator ? "operator.policy.cleared" : "policy.cleared",
                    ["name": .string(policy.name), "vhost": .string(policy.vhost)])
            ]
        case .userCreated(let user): [MetadataEvent("user.created", ["name": .string(user.name)]), tagsSet(user)]
        case .userChanged(let user, let before): events(of: user, before)
        case .userDeleted(let name): [MetadataEvent("user.deleted", ["name": .string(name)])]
        case .permissionsSet(let permissions): [MetadataEvent("permission.created", permissions.eventHeaders)]
        case .permissionsCleared(let user, let vhost):
            [MetadataEvent("permission.deleted", ["user": .string(user), "vhost": .string(vhost)])]
        case .topicPermissionsSet(let permissions):
            [MetadataEvent("topic.permission.created", permissions.eventHeaders)]
        case .topicPermissionsCleared(let user, let vhost):
            [MetadataEvent("topic.permission.deleted", ["user": .string(user), "vhost": .string(vhost)])]
        case .limitsChanged(let owner, let limits): [event(of: owner, limits)]
        default: []
        }
    }

    private static func tagsSet(_ user: UserRecord) -> MetadataEvent {
        MetadataEvent("user.tags.set", ["name": .string(user.name), "tags": .array(user.tags.map { .string($0) })])
    }

    private static func events(of user: UserRecord, _ before: UserRecord) -> [MetadataEvent] {
        var events: [MetadataEvent] = []
        if user.passwordHash != before.passwordHash {
            let name = user.passwordHash == nil ? "user.password.cleared" : "user.password.changed"
            events.append(MetadataEvent(name, ["name": .string(user.name)]))
        }
        if user.tags != before.tags { events.append(tagsSet(user)) }
        return events
    }

    private static func event(of owner: UsageOwner, _ limits: UsageLimits) -> MetadataEvent {
        var headers = FieldTable(limits.all.map { FieldTable.Field($0.limit.rawValue, .int64($0.value)) })
        headers["name"] = .string("limits")
        let event = limits.isEmpty ? ".limits.cleared" : ".limits.set"
        switch owner {
        case .virtualHost(let name):
            headers["vhost"] = .string(name)
            return MetadataEvent("vhost" + event, headers)
        case .user(let name):
            headers["username"] = .string(name)
            return MetadataEvent("user" + event, headers)
        }
    }
}

extension ExchangeRecord {
    fileprivate var eventHeaders: FieldTable {
        [
            "name": .string(name), "vhost": .string(vhost), "type": .string(type.rawValue), "durable": .bool(durable),
            "auto_delete": .bool(autoDelete), "internal": .bool(isInternal), "arguments": arguments.erlangTerms,
            "user_who_performed_action": .string(user),
        ]
    }
}

extension QueueRecord {
    fileprivate var eventHeaders: FieldTable {
        [
            "name": .string(name), "vhost": .string(vhost),
            "type": .string("rabbit_\(effectiveType.rawValue)_queue"),
            "durable": .bool(durable),
            "auto_delete": .bool(autoDelete), "exclusive": .bool(isExclusive), "arguments": arguments.erlangTerms,
        ]
    }
}

extension Binding {
    fileprivate var eventHeaders: FieldTable {
        let isQueue = if case .queue = destination { true } else { false }
        return [
            "vhost": .string(vhost), "source_kind": .string("exchange"), "source_name": .string(source),
            "destination_kind": .string(isQueue ? "queue" : "exchange"), "destination_name": .string(destination.name),
            "routing_key": .string(String(decoding: routingKey)), "arguments": arguments.erlangTerms,
        ]
    }
}

extension PolicyRecord {
    fileprivate var eventHeaders: FieldTable {
        [
            "name": .string(name), "vhost": .string(vhost), "pattern": .string(pattern),
            "apply-to": .string(scope.rawValue), "priority": .int64(priority),
            "definition": FieldValue(.table(definition)),
        ]
    }
}

extension Permissions {
    fileprivate var eventHeaders: FieldTable {
        [
            "user": .string(user), "vhost": .string(vhost), "configure": .string(configure.text),
            "write": .string(write.text), "read": .string(read.text),
        ]
    }
}

extension TopicPermissions {
    fileprivate var eventHeaders: FieldTable {
        [
            "user": .string(user), "vhost": .string(vhost), "exchange": .string(exchange), "write": .string(write),
            "read": .string(read),
        ]
    }
}

extension TopologyArguments {
    var erlangTerms: FieldValue {
        .array(fields.map { .string("{<<\"\($0.name)\">>,\($0.value.typeName),\($0.value.term)}") })
    }
}
