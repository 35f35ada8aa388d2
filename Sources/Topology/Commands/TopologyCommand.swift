package import Primitives

/// A change of the cluster's metadata. A proposer that lost the answer proposes the same request again; it takes effect
/// once (`ClusterFeature.singleRequests`). Before that feature, and at the border to it, it may twice: so every command
/// leaves the same state when it is applied twice in a row. Whether a user may do it, and reserved names, are the
/// proposer's checks.
package enum TopologyCommand: Hashable, Sendable {
    /// Creates the first virtual host, user and permissions of a new cluster. Has an effect once in its life, so that a
    /// deleted default user stays deleted.
    case bootstrap(TopologyBootstrap)

    /// Creates a virtual host, or replaces its metadata.
    case putVirtualHost(VirtualHostRecord)
    /// Deletes it with all exchanges, queues, bindings and permissions in it.
    case deleteVirtualHost(String)

    /// Creates or replaces a user.
    case putUser(UserRecord)
    /// Deletes a user and the user's permissions.
    case deleteUser(String)
    /// Sets what a user may do in a virtual host; both must exist.
    case setPermissions(user: String, vhost: String, configure: String, write: String, read: String)
    /// Takes the user's access to the virtual host away.
    case clearPermissions(user: String, vhost: String)

    /// Sets what a user may do with the keys of a topic exchange; user and virtual host must exist.
    case setTopicPermissions(user: String, vhost: String, exchange: String, write: String, read: String)
    /// Takes the permissions for an exchange away, or those for all of a virtual host.
    case clearTopicPermissions(user: String, vhost: String, exchange: String?)
    /// Sets a limit of a virtual host or user, which must exist; nil takes it away.
    case setLimit(UsageLimit, of: UsageOwner, Int64?)
    /// Sets a parameter that is nobody's; nil takes it away.
    case setParameter(name: String, TopologyValue?)

    /// Creates or replaces a policy.
    case putPolicy(PolicyRecord)
    /// Removes a policy; a missing one is no error.
    case deletePolicy(PolicyKind, vhost: String, name: String)

    /// Creates an exchange; the same again is answered with what exists.
    case declareExchange(ExchangeRecord)
    /// Deletes an exchange with its bindings; `ifUnused` refuses while bindings come from it.
    case deleteExchange(vhost: String, name: String, ifUnused: Bool)
    /// Creates a queue; the same again is answered with what exists.
    case declareQueue(QueueDeclaration)
    /// Deletes a queue and the bindings to it. With `expected` only the queue of that id, so that a delete proposed
    /// again does not hit a successor of the same name.
    case deleteQueue(vhost: String, name: String, expected: UInt64?)
    /// Adds a binding.
    case bind(Binding)
    /// Removes a binding; a missing one is no error.
    case unbind(Binding)

    /// Says which nodes should have a quorum queue, by its id, and which of them leads it where that can be. The
    /// queue's leader brings it about.
    case setQueueMembers(UInt64, [NodeID], preferredLeader: NodeID)
    /// A queue's group consists of the members of this revision and of nobody else: who left gives its copy up.
    case queueMembersSettled(UInt64, revision: UInt64)

    /// A connection ended: its exclusive queues go.
    case connectionClosed(ConnectionOwner)
    /// Records a member. Another store id for a known node is refused.
    case registerNode(NodeRecord)
    /// Takes a node into the cluster that is not in it, on a data directory that never was.
    case admitNode(NodeRecord)
    /// Takes the node with this data directory out of the cluster; refused while it has a quorum queue.
    case forgetNode(NodeID, StoreID)
    /// A node lost its data directory, or another took its place. The old one is welcome back, by the same command, as
    /// long as queues may count on it, unless `by` is awaited. `stale` when it is not the node's.
    case replaceStore(NodeID, StoreID, by: StoreID)
    /// A node started anew: transient queues of its older incarnations go.
    case nodeIncarnation(NodeID, Incarnation)
    /// A node is given up in this incarnation: its transient queues go.
    case nodeLost(NodeID, Incarnation)
    /// All nodes know the features of this level, which are there from now on. It never sinks.
    case raiseFeatureLevel(FeatureLevel)
    /// The groups of these queues go on without a data directory in whose place another has come.
    case storeLeft(StoreID, queues: [UInt64])
    /// How far the logs of nodes have come: a data directory that comes back with less was put back to an older copy.
    case storesReached([StoreReach])
    /// Makes a change that was built on what is there, unless that has changed: then it is `stale`. No change is within
    /// two of them.
    indirect case ifUnchanged(TopologyBasis, TopologyCommand)
}

/// The defaults of a new cluster.
package struct TopologyBootstrap: Hashable, Sendable {
    /// The virtual host to create.
    package var vhost: String
    /// The user to create.
    package var user: UserRecord
    /// What the user may configure in the virtual host.
    package var configure: String
    /// What the user may write to.
    package var write: String
    /// What the user may read from.
    package var read: String

    /// Names the defaults; the hash in `user` carries its salt.
    package init(
        vhost: String = "/", user: UserRecord, configure: String = ".*", write: String = ".*", read: String = ".*"
    ) {
        self.vhost = vhost
        self.user = user
        self.configure = configure
        self.write = write
        self.read = read
    }
}
