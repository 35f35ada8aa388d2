package import Primitives

/// Something with a name, for refusals.
package enum TopologyResource: Hashable, Sendable {
    /// By name.
    case virtualHost(String)
    /// By name.
    case user(String)
    /// By name, in a virtual host.
    case exchange(String, vhost: String)
    /// By name, in a virtual host.
    case queue(String, vhost: String)
}

extension TopologyResource: CustomStringConvertible {
    /// As RabbitMQ's error texts name it: `queue 'q' in vhost '/'`.
    package var description: String {
        switch self {
        case .virtualHost(let name): "vhost '\(name)'"
        case .user(let name): "user '\(name)'"
        case .exchange(let name, let vhost): "exchange '\(name)' in vhost '\(vhost)'"
        case .queue(let name, let vhost): "queue '\(name)' in vhost '\(vhost)'"
        }
    }
}

/// A declaration that differs from what exists (406 PRECONDITION_FAILED).
package struct Inequivalence: Hashable, Sendable, CustomStringConvertible {
    /// What exists.
    package let resource: TopologyResource
    /// The property or argument that differs.
    package let argument: String
    /// What the client sent, as RabbitMQ writes it: `'true'`, `none`, `the value '1' of type 'signedint'`.
    package let received: String
    /// What exists, written likewise.
    package let current: String

    /// RabbitMQ's text, which clients match on.
    package var description: String {
        "inequivalent arg '\(argument)' for \(resource): received \(received) but current is \(current)"
    }
}

/// What became of a command. The same on every replica.
package enum TopologyOutcome: Hashable, Sendable {
    /// The state is as asked, whether or not it was so before.
    case done
    /// The queue as it is now; `created` when this command made it.
    case queue(QueueRecord, created: Bool)
    /// The exchange as it is now; `created` when this command made it.
    case exchange(ExchangeRecord, created: Bool)
    /// It exists with other properties (406).
    case inequivalent(Inequivalence)
    /// Something the command needs does not exist (404).
    case notFound(TopologyResource)
    /// Deletion asked for if-unused, and it is used (406).
    case inUse(TopologyResource)
    /// The queue is exclusive to another connection, or is not exclusive and was declared so (405).
    case locked(TopologyResource)
    /// The command contradicts itself or the state; the text says how (406).
    case invalid(String)
    /// It comes from an incarnation of a node that is over, or is the repetition of a request that was applied.
    case stale
    /// This version does not know the command; nothing was done.
    case unsupported
}

/// A change of state, in the order in which it happened. What it names is already in (or gone from) the topology.
package enum TopologyChange: Hashable, Sendable {
    /// With its predeclared exchanges.
    case virtualHostCreated(String)
    /// After the changes for all that was in it.
    case virtualHostDeleted(String)
    /// A client's or an operator's.
    case exchangeCreated(ExchangeRecord)
    /// After its bindings.
    case exchangeDeleted(ExchangeRecord)
    /// Its members start its group.
    case queueCreated(QueueRecord)
    /// A queue without a type was declared again as a quorum queue, and now has the defaults of one.
    case queueDefaultsChanged(QueueRecord)
    /// Other nodes should have the queue, or another one lead it.
    case queueMembersChanged(QueueRecord)
    /// The queue's group goes on without these nodes: their copies are of no use any more.
    case queueLeft(QueueRecord, by: [NodeID])
    /// After its bindings.
    case queueDeleted(QueueRecord)
    /// Both ends exist.
    case bindingCreated(Binding)
    /// By itself or with one of its ends.
    case bindingDeleted(Binding)
    /// A policy is new, or has replaced the one of its name: `Topology.effectiveArguments` of queues in its virtual
    /// host may be different now.
    case policySet(PolicyRecord)
    /// A policy was taken away, with the same effect.
    case policyCleared(PolicyRecord)
    /// Without permissions.
    case userCreated(UserRecord)
    /// Given another password or other tags.
    case userChanged(UserRecord, from: UserRecord)
    /// With all permissions.
    case userDeleted(String)
    /// For the first time, or in the place of others.
    case permissionsSet(Permissions)
    /// The user may not enter the virtual host any more.
    case permissionsCleared(user: String, vhost: String)
    /// For the first time, or in the place of others.
    case topicPermissionsSet(TopicPermissions)
    /// Those for one exchange, or all.
    case topicPermissionsCleared(user: String, vhost: String)
    /// What is left of the limits behind the change.
    case limitsChanged(UsageOwner, UsageLimits)
    /// A shovel or a federation upstream was set or deleted, or links have moved to other nodes.
    case linksChanged
    /// A new member, or new addresses of one.
    case nodeRegistered(NodeRecord)
    /// A node was taken out of the cluster.
    case nodeForgotten(NodeID)
    /// A node's data directory was lost, and this one has taken its place.
    case storeReplaced(NodeID, by: StoreID)
    /// No queue counts any more on this data directory, in whose place another has come.
    case storeRetired(NodeID, StoreID)
    /// The first sign of a new incarnation; what it drops follows.
    case nodeIncarnation(NodeID, Incarnation)
    /// All nodes know the features up to this level.
    case featureLevelRaised(FeatureLevel)
    /// A snapshot took the state's place: whatever was remembered of the old state may be wrong.
    case replaced
}

/// What applying one request did.
package struct TopologyApplied: Hashable, Sendable {
    /// Whose it was.
    package let request: TopologyRequestID
    /// What the proposer is told.
    package let outcome: TopologyOutcome
    /// What changed; empty when nothing did.
    package let changes: [TopologyChange]

    /// The result of a request.
    package init(request: TopologyRequestID, outcome: TopologyOutcome, changes: [TopologyChange]) {
        self.request = request
        self.outcome = outcome
        self.changes = changes
    }
}

extension Topology {
    /// The queue that a declaration with this outcome has found under its name, if it still exists.
    package func existingQueue(foundBy outcome: TopologyOutcome) -> QueueRecord? {
        switch outcome {
        case .locked(.queue(let name, let vhost)): queue(name, vhost: vhost)
        case .queue(let record, created: false): queue(group: record.group)
        default: nil
        }
    }
}
