package import NodeTypes
package import Primitives
import Topology

/// Finds out how current the nodes' replicas of the metadata are.
///
/// Before a node reports that an object does not exist, it must know that its replica is not merely behind. After a
/// node has confirmed a change to a client, the change should be visible on the other nodes.
package final class MetadataQueries {
    private struct MetadataQuery {
        /// The index that the replicas must apply; nil until the leader has reported it.
        var index: LogIndex?
        /// The other nodes that have not confirmed yet that they have applied the metadata up to `index`.
        var laggingNodes: Set<NodeID>
        var deadline: Instant
    }

    private static let leaderTimeout = Interval.seconds(2)
    /// The timeout used when the leader did not answer the previous query.
    private static let shortTimeout = Interval.milliseconds(100)
    private static let followerTimeout = Interval.seconds(1)
    private static let retryInterval = Interval.milliseconds(50)
    private static let waitingLimit = 16_384

    private unowned let shard: Shard
    private var queries: [UInt64: MetadataQuery] = [:]
    /// Peers' requests that wait for an index that this node has not applied yet.
    private var waitingRequests: [MetadataSyncRequest] = []
    /// The highest index that each peer has reported to `awaitFollowers`.
    private var reportedIndices: [NodeID: LogIndex] = [:]
    /// Whether the metadata leader did not answer the last query in time.
    private var isLeaderSilent = false
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: Shard) { self.shard = shard }

    // MARK: Asking

    /// Asks whether the local metadata includes every change that any node has confirmed so far.
    ///
    /// - Returns: the query's ID in `ShardOutput.metadataAnswers`. The answer is false after a timeout.
    package func confirmMetadata() -> UInt64 {
        let timeout = isLeaderSilent ? Self.shortTimeout : Self.leaderTimeout + shard.configuration.failureTimeout
        return startQuery(MetadataQuery(index: nil, laggingNodes: [], deadline: shard.now + timeout)) { askLeader($0) }
    }

    /// Asks whether all serving nodes have applied the metadata as far as this node has. A slow node is never skipped,
    /// because it keeps confirming the messages that it routes with its stale metadata.
    ///
    /// - Returns: the query's ID in `ShardOutput.metadataAnswers`. The answer is false after a timeout.
    package func awaitFollowers() -> UInt64 {
        let others = Set(
            shard.peerNodes.filter {
                shard.states[$0] == .serving && reportedIndices[$0] != shard.topologyApplied
            })
        let query = MetadataQuery(
            index: shard.topologyApplied, laggingNodes: others, deadline: shard.now + Self.followerTimeout)
        return startQuery(query) { number in
            for other in others.sorted() { sendRequest(number, through: shard.topologyApplied, of: other) }
        }
    }

    /// Whether every peer has reported `index` to `awaitFollowers`. A process whose start is not in the local metadata
    /// is exempt: it applies `index` before it serves clients. One that seems dead is not, as a firewall may hide it.
    package func isAppliedByRunningPeers(_ index: LogIndex) -> Bool {
        shard.peerNodes.allSatisfy { peer in
            if reportedIndices[peer, default: .zero] >= index { return true }
            guard let recordedIncarnation = shard.topology.incarnation(of: peer) else { return true }
            guard let process = shard.peers[peer]?.process else { return false }
            return process > recordedIncarnation
        }
    }

    private func startQuery(_ query: MetadataQuery, _ sendQuery: (UInt64) -> Void) -> UInt64 {
        let number = shard.nextRequestID()
        queries[number] = query
        nextDeadline = min(nextDeadline, shard.now + Self.retryInterval)
        sendQuery(number)
        completeIfReady(number)
        return number
    }

    private func askLeader(_ number: UInt64) {
        guard let replica = shard.replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == shard.node {
            shard.linearizableReads.begin(
                shard.nextRequestID(), of: replica, for: .metadata(shard.node, requestID: number))
        } else {
            sendRequest(number, through: .zero, of: leader)
        }
    }

    /// Asks a node to reply once it has applied the metadata up to `index`. Zero asks the leader for its applied index.
    private func sendRequest(_ number: UInt64, through index: LogIndex, of other: NodeID) {
        send(.metadataRequest, number, index, to: other)
    }

    private func send(_ kind: PeerMessageKind, _ number: UInt64, _ index: LogIndex, to other: NodeID) {
        shard.peers.send(kind, group: .topology, to: other, sizeHint: 16) {
            $0.write(number)
            $0.write(index.rawValue)
        }
    }

    // MARK: Answering

    func receive(metadataRequest content: Bytes, from requester: NodeID) throws(DecodingFailure) {
        let (number, index) = try Self.decodeQuery(content)
        guard let replica = shard.replicas[.topology] else { return }
        if index > .zero {
            // Bound the list while this node's metadata is stuck. The oldest requests have long since timed out.
            if waitingRequests.count >= Self.waitingLimit { waitingRequests.removeFirst(Self.waitingLimit / 2) }
            waitingRequests.append(MetadataSyncRequest(requester: requester, requestID: number, index: index))
            releaseRequests()
        } else if replica.isLeader {
            shard.linearizableReads.begin(
                shard.nextRequestID(), of: replica, for: .metadata(requester, requestID: number))
        }
    }

    /// Tells a peer that this node has applied the metadata index that it asked for. Call this only once every event
    /// loop has applied that metadata, because each loop routes by its own copy.
    package func answer(_ request: MetadataSyncRequest) {
        invariant(request.index <= shard.topologyApplied, "a request is answered only once its index is applied")
        send(.metadataAnswer, request.requestID, request.index, to: request.requester)
    }

    /// Sends the leader's applied index, after a linearizable read has confirmed it.
    func leaderConfirmed(for requester: NodeID, requestID: UInt64) {
        guard requester == shard.node else {
            return send(.metadataAnswer, requestID, shard.topologyApplied, to: requester)
        }
        queries[requestID]?.index = shard.topologyApplied
        completeIfReady(requestID)
    }

    func receive(metadataAnswer content: Bytes, from other: NodeID) throws(DecodingFailure) {
        let (number, index) = try Self.decodeQuery(content)
        isLeaderSilent = false
        guard let query = queries[number] else { return }
        if query.index == nil { queries[number]?.index = index }
        if queries[number]?.laggingNodes.remove(other) != nil {
            reportedIndices[other] = max(reportedIndices[other] ?? .zero, index)
        }
        completeIfReady(number)
    }

    package static func decodeQuery(_ content: Bytes) throws(DecodingFailure) -> (UInt64, LogIndex) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (try reader.read(), LogIndex(try reader.read(UInt64.self)))
        }
    }

    // MARK: Progress

    /// Checks the queries without waiting for the next retry, because a node is down or the leader has changed.
    func retryNow() {
        if shard.topologyLeader != nil { isLeaderSilent = false }
        if !queries.isEmpty { nextDeadline = shard.now }
    }

    /// Answers the requests and queries that waited for the local replica to apply more entries.
    func metadataAdvanced() {
        if !waitingRequests.isEmpty { releaseRequests() }
        guard !queries.isEmpty else { return }
        for number in queries.keys.sorted() { completeIfReady(number) }
    }

    /// Passes the requests whose index has been applied to the shard's output, to be answered.
    private func releaseRequests() {
        let applied = shard.topologyApplied
        shard.output.metadataSyncRequests += waitingRequests.filter { $0.index <= applied }
        waitingRequests.removeAll { $0.index <= applied }
    }

    private func completeIfReady(_ number: UInt64) {
        guard let query = queries[number], let index = query.index, index <= shard.topologyApplied,
            query.laggingNodes.isEmpty
        else { return }
        queries[number] = nil
        isLeaderSilent = false
        shard.output.metadataAnswers.append((number, true))
    }

    /// Retries the queries that the leader has not answered, and fails those that have timed out.
    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        nextDeadline = queries.isEmpty ? .distantFuture : shard.now + Self.retryInterval
        waitingRequests.removeAll { !shard.isUp($0.requester) }
        for (number, query) in queries.sorted(by: { $0.key < $1.key }) {
            guard query.deadline > shard.now else {
                queries[number] = nil
                if query.laggingNodes.isEmpty { isLeaderSilent = true }
                shard.output.metadataAnswers.append((number, false))
                continue
            }
            if query.index == nil { askLeader(number) }
            // Stop waiting for nodes that are down. When one returns, it checks its metadata against the leader's.
            for other in query.laggingNodes where !shard.isUp(other) { queries[number]?.laggingNodes.remove(other) }
            completeIfReady(number)
        }
    }
}
