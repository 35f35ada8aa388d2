package import Primitives

/// A change of the cluster's metadata. A proposer that gets no answer retries the same request, which takes effect
/// once. The proposer checks permissions and reserved names.
package enum TopologyCommand: Hashable, Sendable {
    /// Creates the first virtual host, user and permissions of a new cluster. It takes effect only once per cluster, so
    /// that a deleted default user stays deleted.
    case bootstrap(TopologyBootstrap)

    /// Creates a virtual host, or replaces its metadata.
    case putVirtualHost(VirtualHostRecord)
    /// Deletes a virtual host with all its exchanges, queues, bindings and permissions.
    case deleteVirtualHost(String)

    case putUser(UserRecord)
    case deleteUser(String)
    /// Sets what a user may do in a virtual host; both must exist.
    case setPermissions(user: String, vhost: String, configure: String, write: String, read: String)
    case clearPermissions(user: String, vhost: String)

    /// Sets what a user may do with the keys of a topic exchange; user and virtual host must exist.
    case setTopicPermissions(user: String, vhost: String, exchange: String, write: String, read: String)
    /// Removes the user's topic permissions for one exchange, or for the whole virtual host if `exchange` is nil.
    case clearTopicPermissions(user: String, vhost: String, exchange: String?)
    /// Sets a limit of a virtual host or user, which must exist; nil removes the limit.
    case setLimit(UsageLimit, of: UsageOwner, Int64?)
    case setParameter(name: String, TopologyValue?)

    case putPolicy(PolicyRecord)
    /// Removes a policy; a missing one is no error.
    case deletePolicy(PolicyKind, vhost: String, name: String)

    /// Creates an exchange. An equivalent redeclaration returns the existing one.
    case declareExchange(ExchangeRecord)
    /// Deletes an exchange and its bindings. With `ifUnused`, it fails if the exchange has outgoing bindings.
    case deleteExchange(vhost: String, name: String, ifUnused: Bool)
    /// Creates a queue. An equivalent redeclaration returns the existing one.
    case declareQueue(QueueDeclaration)
    /// Deletes a queue and the bindings to it. If `expected` is set, the queue must have that ID, so that a retry does
    /// not delete a newer queue of the same name.
    case deleteQueue(vhost: String, name: String, expected: UInt64?)
    case bind(Binding)
    /// Removes a binding; a missing one is no error.
    case unbind(Binding)

    /// Sets the desired members and the preferred leader of the quorum queue with this id. The queue's leader carries
    /// out the membership change.
    case setQueueMembers(UInt64, [NodeID], preferredLeader: NodeID)
    /// Reports that a queue's Raft group has exactly the members of this revision, so removed replicas can be deleted.
    case queueMembersSettled(UInt64, revision: UInt64)
    /// Drops a queue's leaving replicas before its joining replicas have the data.
    case releaseLeavingMembers(UInt64, revision: UInt64)

    case connectionClosed(ConnectionOwner)
    /// Records a member. A known node with a different data directory is refused.
    case registerNode(NodeRecord)
    /// Adds a node to the cluster. A removed node cannot return with a data directory that it used before.
    case admitNode(NodeRecord)
    /// Removes the node with this data directory from the cluster; refused while the node has a replica.
    case forgetNode(NodeID, DirectoryID)
    /// Replaces a node's data directory; `stale` if the old one is not the node's current one. The same command lets
    /// the old directory rejoin while queues may depend on it, unless `by` is a placeholder (`isAwaited`).
    case replaceDirectory(NodeID, DirectoryID, by: DirectoryID)
    /// Records a node's restart and deletes the transient queues of its earlier incarnations.
    case nodeIncarnation(NodeID, Incarnation)
    /// Deletes the transient queues of a node that is considered down in this incarnation.
    case nodeLost(NodeID, Incarnation)
    /// Enables the features up to this level, which all nodes support. The level never decreases.
    case raiseFeatureLevel(FeatureLevel)
    /// Reports that the Raft groups of these queues no longer include a replaced data directory.
    case directoryLeft(DirectoryID, queues: [UInt64])
    /// Records the nodes' log high-water marks. A data directory that returns with a shorter log was rolled back.
    case storesReached([LogHighWaterMark])
    /// Records the zone of a node; nil if it has none. No replica moves because of it.
    case setZone(NodeID, String?)
    /// Appends a chunk to a spool (hinted handoff for a node-local queue). The first chunk creates the spool.
    case appendToSpool(SpoolID, offset: UInt32, Bytes)
    case appendToSpools(SpoolAppend)
    /// Removes a spool whose messages were delivered. Otherwise the queue's node has to replay the spool.
    case endSpool(SpoolID, isDelivered: Bool)
    /// Applies the command if the precondition holds; otherwise the outcome is `stale`. It cannot be nested.
    indirect case ifUnchanged(TopologyPrecondition, TopologyCommand)
}

/// The defaults of a new cluster.
package struct TopologyBootstrap: Hashable, Sendable {
    package var vhost: String
    package var user: UserRecord
    package var configure: String
    package var write: String
    package var read: String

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
