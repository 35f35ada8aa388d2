package import Primitives

package enum TopologyResource: Hashable, Sendable {
    case virtualHost(String)
    case user(String)
    case exchange(String, vhost: String)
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
    package let resource: TopologyResource
    /// The property or argument that differs.
    package let argument: String
    /// The declared value, in RabbitMQ's format: `'true'`, `none`, `the value '1' of type 'signedint'`.
    package let received: String
    /// The existing value, in the same format.
    package let current: String

    /// RabbitMQ's text, which clients match on.
    package var description: String {
        "inequivalent arg '\(argument)' for \(resource): received \(received) but current is \(current)"
    }
}

/// The result of a command, identical on every replica.
package enum TopologyOutcome: Hashable, Sendable {
    /// The command succeeded, or the state was already as requested.
    case done
    /// The queue as it is now; `created` when this command made it.
    case queue(QueueRecord, created: Bool)
    /// The exchange as it is now; `created` when this command made it.
    case exchange(ExchangeRecord, created: Bool)
    /// The resource exists with other properties (406).
    case inequivalent(Inequivalence)
    /// Something the command needs does not exist (404).
    case notFound(TopologyResource)
    /// The deletion has `if-unused`, and the resource is in use (406).
    case inUse(TopologyResource)
    /// The queue is exclusive to another connection, or an exclusive declaration names a shared queue (405).
    case locked(TopologyResource)
    /// The command contradicts itself or the state; the text says how (406).
    case invalid(String)
    /// The request is a duplicate, comes from an earlier incarnation of a node, or is based on outdated state.
    case stale
    /// This version does not know the command; nothing was done.
    case unsupported
}

/// A change of state. Changes are reported in order, after the topology has been updated.
package enum TopologyChange: Hashable, Sendable {
    /// Implies the creation of the predeclared exchanges.
    case virtualHostCreated(String)
    /// Reported after the deletions of the virtual host's contents.
    case virtualHostDeleted(String)
    /// Not reported for predeclared exchanges.
    case exchangeCreated(ExchangeRecord)
    /// Reported after the deletion of the exchange's bindings.
    case exchangeDeleted(ExchangeRecord)
    /// The member nodes start the queue's Raft group in response.
    case queueCreated(QueueRecord)
    /// A queue without a type was declared again as a quorum queue, and now has the defaults of one.
    case queueDefaultsChanged(QueueRecord)
    case queueMembersChanged(QueueRecord)
    /// A change of the queue's members has finished. These nodes have left, so their replicas can be deleted.
    case queueLeft(QueueRecord, by: [NodeID])
    /// Reported after the deletion of the queue's bindings.
    case queueDeleted(QueueRecord)
    case bindingCreated(Binding)
    case bindingDeleted(Binding)
    /// A policy was created or replaced, which may change `Topology.effectiveArguments` in its virtual host.
    case policySet(PolicyRecord)
    /// A policy was deleted, which may also change the effective arguments of queues.
    case policyCleared(PolicyRecord)
    case userCreated(UserRecord)
    case userChanged(UserRecord, from: UserRecord)
    /// Implies the deletion of all the user's permissions.
    case userDeleted(String)
    case permissionsSet(Permissions)
    case permissionsCleared(user: String, vhost: String)
    case topicPermissionsSet(TopicPermissions)
    /// Topic permissions were removed for one exchange or for the whole virtual host.
    case topicPermissionsCleared(user: String, vhost: String)
    /// Carries all of the owner's limits after the change.
    case limitsChanged(UsageOwner, UsageLimits)
    /// A shovel or a federation upstream was set or deleted, or links have moved to other nodes.
    case linksChanged
    /// A new member, or new addresses of one.
    case nodeRegistered(NodeRecord)
    case nodeForgotten(NodeID)
    case zoneChanged(NodeID)
    /// A node's data directory was replaced by the given one.
    case directoryReplaced(NodeID, by: DirectoryID)
    /// No queue depends on this replaced data directory any more.
    case directoryRetired(NodeID, DirectoryID)
    /// A new incarnation was first seen. The deletions of the node's transient queues follow.
    case nodeIncarnation(NodeID, Incarnation)
    case featureLevelRaised(FeatureLevel)
    /// This queue's node has to replay a spool (hinted handoff) that its writer did not deliver.
    case spoolOrphaned(GroupID)
    /// A snapshot replaced the state, so anything cached from the old state may be invalid.
    case replaced
}

package struct TopologyApplied: Hashable, Sendable {
    package let request: TopologyRequestID
    package let outcome: TopologyOutcome
    package let changes: [TopologyChange]

    package init(request: TopologyRequestID, outcome: TopologyOutcome, changes: [TopologyChange]) {
        self.request = request
        self.outcome = outcome
        self.changes = changes
    }
}

extension Topology {
    /// The existing queue that a declaration with this outcome found; nil if it has been deleted since.
    package func existingQueue(foundBy outcome: TopologyOutcome) -> QueueRecord? {
        switch outcome {
        case .locked(.queue(let name, let vhost)): queue(name, vhost: vhost)
        case .queue(let record, created: false): queue(group: record.group)
        default: nil
        }
    }
}
