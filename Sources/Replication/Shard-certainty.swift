package import Primitives
import Topology

/// A question about the copies of the metadata, which the cluster's nodes apply one after the other.
struct MetadataQuestion {
    /// How far the copies in question have to be; nil until the leader has said it.
    var index: LogIndex?
    /// Other nodes whose copies are not known to be as far.
    var behind: Set<NodeID>
    /// What is not known by then is not waited for.
    var deadline: Instant
}

/// Another node's request to be told when this node has applied the metadata up to an index.
package struct MetadataInquiry: Sendable {
    let asker: NodeID
    let question: UInt64
    let index: LogIndex
}

/// What is asked about the copies of the metadata, here and by others.
struct MetadataQuestions {
    /// This node's own, by number.
    var open: [UInt64: MetadataQuestion] = [:]
    /// Inquiries for an index that this node has not applied yet.
    var owed: [MetadataInquiry] = []
    /// When lost questions are asked again, and old ones given up.
    var nextLook = Instant.distantFuture
    /// The metadata's leader did not answer the last question in time.
    var isLeaderSilent = false
}

// Every node has its own copy of the metadata. Whoever takes something for not being there has to know that his copy is
// not merely behind; and what one node has answered should hold on the others.
extension Shard {
    /// So long the metadata's leader has to answer.
    private static let certaintyPatience = Interval.seconds(2)
    /// The same when it did not answer the last time.
    private static let shortPatience = Interval.milliseconds(100)
    /// So long an answer waits for nodes that are heard and do not follow.
    private static let followingPatience = Interval.seconds(1)
    /// How often lost questions are asked again.
    private static let questionInterval = Interval.milliseconds(50)

    // MARK: Asking

    /// Asks whether the metadata here show all that any node has answered before this.
    ///
    /// - Returns: the question's number in `ShardOutput.metadataAnswers`; the answer is false when nobody could tell in
    ///   time.
    package func confirmMetadata(now: Instant) -> UInt64 {
        self.now = now
        let patience = metadata.questions.isLeaderSilent ? Shard.shortPatience : Shard.certaintyPatience
        return open(MetadataQuestion(index: nil, behind: [], deadline: now + patience)) { askLeader($0) }
    }

    /// Asks whether the nodes that are heard have applied all metadata that are applied here.
    ///
    /// - Returns: the question's number in `ShardOutput.metadataAnswers`; the answer is false when one did not in time.
    package func awaitFollowers(now: Instant) -> UInt64 {
        self.now = now
        let others = Set(peerNodes.filter { isUp($0) && isLinked($0) && knowsQuestions($0) })
        let question = MetadataQuestion(
            index: topologyApplied, behind: others, deadline: now + Shard.followingPatience)
        return open(question) { number in
            for other in others.sorted() { inquire(number, through: topologyApplied, of: other) }
        }
    }

    private func open(_ question: MetadataQuestion, _ ask: (UInt64) -> Void) -> UInt64 {
        let number = nextQuestion()
        metadata.questions.open[number] = question
        metadata.questions.nextLook = min(metadata.questions.nextLook, now + Shard.questionInterval)
        ask(number)
        settle(number)
        return number
    }

    private func askLeader(_ number: UInt64) {
        guard let replica = replicas[.topology], let leader = replica.knownLeader else { return }
        if leader == node {
            beginRead(nextQuestion(), of: replica, for: .metadata(node, question: number))
        } else if knowsQuestions(leader) {
            inquire(number, through: .zero, of: leader)
        } else {
            metadata.questions.open[number]?.index = topologyApplied
        }
    }

    /// Older releases do not answer. A copy that is behind does not know yet that all are newer; a link does.
    private func knowsQuestions(_ other: NodeID) -> Bool {
        topology.isEnabled(.returningStores)
            || peers[other]?.featureLevel ?? .first >= ClusterFeature.returningStores.level
    }

    /// - Parameter index: zero asks the leader how far the metadata are.
    private func inquire(_ number: UInt64, through index: LogIndex, of other: NodeID) {
        send(.metadataInquiry, number, index, to: other)
    }

    private func send(_ kind: PeerMessageKind, _ number: UInt64, _ index: LogIndex, to other: NodeID) {
        peers.outboxes[other]?.outbox.append(kind, group: .topology, sizeHint: 16) {
            $0.write(number)
            $0.write(index.rawValue)
        }
    }

    // MARK: Answering

    func received(metadataInquiry content: Bytes, from asker: NodeID) throws(DecodingFailure) {
        let (number, index) = try Shard.decodeMetadataQuestion(content)
        guard let replica = replicas[.topology] else { return }
        if index > .zero {
            metadata.questions.owed.append(MetadataInquiry(asker: asker, question: number, index: index))
            releaseInquiries()
        } else if replica.isLeader {
            beginRead(nextQuestion(), of: replica, for: .metadata(asker, question: number))
        }
    }

    /// Answers an inquiry from `ShardOutput.metadataInquiries`. The owner calls this once every event loop has applied
    /// the topology steps that came with the inquiry or before it, because each loop routes by its own copy.
    package func answer(_ inquiry: MetadataInquiry) {
        assert(inquiry.index <= topologyApplied, "an inquiry was answered before its index was applied")
        send(.metadataAnswer, inquiry.question, inquiry.index, to: inquiry.asker)
    }

    /// The leader is confirmed, and has applied what there was when it was asked.
    func tellMetadata(to asker: NodeID, question: UInt64) {
        guard asker == node else { return send(.metadataAnswer, question, topologyApplied, to: asker) }
        metadata.questions.open[question]?.index = topologyApplied
        settle(question)
    }

    func received(metadataAnswer content: Bytes, from other: NodeID) throws(DecodingFailure) {
        let (number, index) = try Shard.decodeMetadataQuestion(content)
        metadata.questions.isLeaderSilent = false
        guard let question = metadata.questions.open[number] else { return }
        if question.index == nil { metadata.questions.open[number]?.index = index }
        metadata.questions.open[number]?.behind.remove(other)
        settle(number)
    }

    /// Number and index of a question, or of the answer to it.
    package static func decodeMetadataQuestion(_ content: Bytes) throws(DecodingFailure) -> (UInt64, LogIndex) {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return (try reader.read(), LogIndex(try reader.read(UInt64.self)))
        }
    }

    // MARK: Time

    /// Something of the metadata was applied here.
    func metadataAdvanced() {
        if !metadata.questions.owed.isEmpty { releaseInquiries() }
        guard !metadata.questions.open.isEmpty else { return }
        for number in metadata.questions.open.keys.sorted() { settle(number) }
    }

    /// Hands the inquiries whose index has been applied to the owner.
    private func releaseInquiries() {
        let applied = topologyApplied
        output.metadataInquiries += metadata.questions.owed.filter { $0.index <= applied }
        metadata.questions.owed.removeAll { $0.index <= applied }
    }

    private func settle(_ number: UInt64) {
        guard let question = metadata.questions.open[number], let index = question.index, index <= topologyApplied,
            question.behind.isEmpty
        else { return }
        metadata.questions.open[number] = nil
        metadata.questions.isLeaderSilent = false
        output.metadataAnswers.append((number, true))
    }

    func runMetadataQuestions() {
        guard metadata.questions.nextLook <= now else { return }
        metadata.questions.nextLook = metadata.questions.open.isEmpty ? .distantFuture : now + Shard.questionInterval
        metadata.questions.owed.removeAll { !isUp($0.asker) }
        for (number, question) in metadata.questions.open.sorted(by: { $0.key < $1.key }) {
            guard question.deadline > now else {
                metadata.questions.open[number] = nil
                if question.behind.isEmpty { metadata.questions.isLeaderSilent = true }
                output.metadataAnswers.append((number, false))
                continue
            }
            if question.index == nil { askLeader(number) }
            // Who is not heard any more may come back with old metadata, and asks the leader then.
            for other in question.behind where !isUp(other) { metadata.questions.open[number]?.behind.remove(other) }
            settle(number)
        }
    }
}
