package import Primitives
import Topology

/// What `MetadataQueries` needs of its shard.
protocol MetadataQueriesHost: ShardContext {
    var topologyApplied: LogIndex { get }
    var linearizableReads: LinearizableReads { get }

    func nextQuestion() -> UInt64
}

/// Another node's request to be told when this node has applied the metadata up to an index.
package struct MetadataInquiry: Sendable {
    let asker: NodeID
    let question: UInt64
    let index: LogIndex
}

/// Finds out how current the nodes' replicas of the metadata are.
///
/// Before a node reports that something does not exist, it has to know that its replica is not merely behind. After it
/// has confirmed a change, the change should be visible on the other nodes.
package final class MetadataQueries {
    private struct Question {
        /// The index that the replicas must apply; nil until the leader has reported it.
        var index: LogIndex?
        /// The other nodes that are not known to have reached it.
        var behind: Set<NodeID>
        var deadline: Instant
    }

    private static let leaderTimeout = Interval.seconds(2)
    /// The timeout used when the leader did not answer the previous query.
    private static let shortTimeout = Interval.milliseconds(100)
    private static let followerTimeout = Interval.seconds(1)
    private static let retryInterval = Interval.milliseconds(50)

    private unowned let shard: any MetadataQueriesHost
    /// This node's pending queries, by ID.
    private var questions: [UInt64: Question] = [:]
    /// Peers' requests that wait for an index that this node has not applied yet.
    private var owed: [MetadataInquiry] = []
    /// The metadata leader did not answer the last query in time.
    private var isLeaderSilent = false
    private(set) var nextDeadline = Instant.distantFuture

    init(_ shard: any MetadataQueriesHost) { self.shard = shard }

    // MARK: Asking

    /// Asks whether the local metadata includes every change that any node has confirmed so far.
    ///
    /// - Returns: the query's ID in `ShardOutput.metadataAnswers`. The answer is false after a timeout.
    package func confirmMetadata(now: Instant) -> UInt64 {
        shard.now = now
        let timeout = isLeaderSilent ? Self.shortTimeout : Self.leaderTimeout
        return open(Question(index: nil, behind: [], deadline: now + timeout)) { askLeader($0) }
    }

    /// Asks whether all reachable nodes have applied the metadata as far as this node has.
    ///
    /// - Returns: the query's ID in `ShardOutput.metadataAnswers`. The answer is false after a timeout.
    package func awaitFollowers(now: Instant) -> UInt64 {
        shard.now = now
        let others = Set(shard.peerNodes.filter { shard.isUp($0) && shard.isLinked($0) && knowsQuestions($0) })
        let question = Question(
            index: shard.topologyApplied, behind: others, deadline: now + Self.followerTimeout)
        return open(question) { number in
            for other in others.sorted() { inquire(number, through: shard.topologyApplied, of: other) }
        }
    }

    private func open(_ question: Question, _ ask: (UInt64) -> Void) -> UInt64 {
        let number = shard.nextQuestion()
        questions[number] = question
        nextDeadline = min(nextDeadline, shard.now + Self.retryInterval)
        ask(number)
        settle(number)
        return number
    }

    private func askLeader(_ number: UInt64) {
        guard let replica = shard.replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == shard.node {
            shard.linearizableReads.begin(
                shard.nextQuestion(), of: replica, for: .metadata(shard.node, question: number))
        } else if knowsQuestions(leader) {
            inquire(number, through: .zero, of: leader)
        } else {
            questions[number]?.index = shard.topologyApplied
        }
    }

    /// Whether a peer's release answers queries. Its handshake counts too, as the local metadata may lag an upgrade.
    private func knowsQuestions(_ other: NodeID) -> Bool {
        shard.topology.isEnabled(.returningStores)
            || shard.peers[other]?.featureLevel ?? .first >= ClusterFeature.returningStores.level
    }

    /// - Parameter index: zero asks the leader for its applied index.
    private func inquire(_ number: UInt64, through index: LogIndex, of other: NodeID) {
        send(.metadataInquiry, number, index, to: other)
    }

    private func send(_ kind: PeerMessageKind, _ number: UInt64, _ index: LogIndex, to other: NodeID) {
        shard.peers.outboxes[other]?.outbox.append(kind, group: .topology, sizeHint: 16) {
            $0.write(number)
            $0.write(index.rawValue)
        }
    }

    // MARK: Answering

    func receive(metadataInquiry content: Bytes, from asker: NodeID) throws(DecodingFailure) {
        let (number, index) = try Self.decodeQuestion(content)
        guard let replica = shard.replicas[.topology] else { return }
        if index > .zero {
            owed.append(MetadataInquiry(asker: asker, question: number, index: index))
            releaseInquiries()
        } else if replica.isLeader {
            shard.linearizableReads.begin(shard.nextQuestion(), of: replica, for: .metadata(asker, question: number))
        }
    }

    /// Answers an inquiry from `ShardOutput.metadataInquiries`. The owner calls this once every event loop has applied
    /// the topology steps that came with the inquiry or before it, because each loop routes by its own copy.
    package func answer(_ inquiry: MetadataInquiry) {
        assert(inquiry.index <= shard.topologyApplied, "an inquiry was answered before its index was applied")
        send(.metadataAnswer, inquiry.question, inquiry.index, to: inquiry.asker)
    }

    /// Sends the leader's applied index, after a linearizable read has confirmed it.
    func leaderConfirmed(for asker: NodeID, question: UInt64) {
        guard asker == shard.node else { return send(.metadataAnswer, question, shard.topologyApplied, to: asker) }
        questions[question]?.index = shard.topologyApplied
        settle(question)
    }

    func receive(metadataAnswer content: Bytes, from other: NodeID) throws(DecodingFailure) {
        let (number, index) = try Self.decodeQuestion(content)
        isLeaderSilent = false
        guard let question = questions[number] else { return }
        if question.index == nil { questions[number]?.index = index }
        questions[number]?.behind.remove(other)
        settle(number)
    }

    /// Decodes the query ID and the index of a request or response.
    package static func decodeQuestion(_ content: Bytes) throws(DecodingFailure) -> (UInt64, LogIndex) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (try reader.read(), LogIndex(try reader.read(UInt64.self)))
        }
    }

    // MARK: Progress

    /// The local replica has applied more of the metadata.
    func metadataAdvanced() {
        if !owed.isEmpty { releaseInquiries() }
        guard !questions.isEmpty else { return }
        for number in questions.keys.sorted() { settle(number) }
    }

    /// Passes the requests whose index has been applied to the shard's owner.
    private func releaseInquiries() {
        let applied = shard.topologyApplied
        shard.output.metadataInquiries += owed.filter { $0.index <= applied }
        owed.removeAll { $0.index <= applied }
    }

    private func settle(_ number: UInt64) {
        guard let question = questions[number], let index = question.index, index <= shard.topologyApplied,
            question.behind.isEmpty
        else { return }
        questions[number] = nil
        isLeaderSilent = false
        shard.output.metadataAnswers.append((number, true))
    }

    /// Retries the queries that the leader has not answered, and fails those that have timed out.
    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        nextDeadline = questions.isEmpty ? .distantFuture : shard.now + Self.retryInterval
        owed.removeAll { !shard.isUp($0.asker) }
        for (number, question) in questions.sorted(by: { $0.key < $1.key }) {
            guard question.deadline > shard.now else {
                questions[number] = nil
                if question.behind.isEmpty { isLeaderSilent = true }
                shard.output.metadataAnswers.append((number, false))
                continue
            }
            if question.index == nil { askLeader(number) }
            // A node that is down is not waited for. It asks the leader when it returns with old metadata.
            for other in question.behind where !shard.isUp(other) { questions[number]?.behind.remove(other) }
            settle(number)
        }
    }
}
