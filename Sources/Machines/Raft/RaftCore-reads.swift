import Primitives

/// A read that waits until a quorum has confirmed the leadership.
struct PendingRead: Sendable {
    let context: UInt64
    /// The commit index at the time when the leader sent the heartbeats that confirm this read.
    var index: LogIndex
    /// The heartbeat round that confirms the read; 0 until a round starts after the read has arrived.
    var round: UInt64
}

extension RaftCore {
    /// Asks for an index at which a read is linearizable (thesis, section 6.4). Answered in `readable`, or in
    /// `failedReads` when this node does not lead or stops leading. Reads that arrive while a heartbeat round is under
    /// way share the next one.
    public mutating func readIndex(context: UInt64, into ready: inout RaftReady) {
        guard role == .leader, reads.count < RaftLimits.pendingReads else {
            ready.failedReads.append(context)
            return
        }
        reads.append(PendingRead(context: context, index: .zero, round: 0))
        startReadRound(into: &ready)
    }

    /// Starts a confirmation round for the waiting reads, but only once an entry of this term is committed. Until then
    /// the commit index may be lower than an earlier leader's.
    mutating func startReadRound(into ready: inout RaftReady) {
        guard commit >= termStart, confirmedRound == readRound, let last = reads.last, last.round == 0 else { return }
        invariant(role == .leader, "pending reads fail when the leader steps down")
        readRound += 1
        for position in reads.indices where reads[position].round == 0 {
            reads[position].round = readRound
            reads[position].index = commit
        }
        for peer in peers.indices where peers[peer].isVoter { sendEmpty(to: peer, into: &ready) }
        confirmReads(into: &ready)
    }

    /// Answers the pending reads once a quorum has acknowledged their round of heartbeats.
    mutating func confirmReads(into ready: inout RaftReady) {
        guard role == .leader, readRound > confirmedRound else { return }
        precondition(readRound == confirmedRound + 1, "more than one read round is in flight")
        var count = ownVoterIndex == nil ? 0 : 1
        for peer in peers where peer.isVoter && peer.acknowledgedReadRound >= readRound { count += 1 }
        guard count >= configuration.quorum || planted(.unconfirmedRead) else { return }
        confirmedRound = readRound
        var answeredCount = 0
        while answeredCount < reads.count, reads[answeredCount].round != 0 {
            invariant(
                reads[answeredCount].round == readRound, "a read is confirmed only by a round that began after it")
            ready.readable.append(
                ReadableIndex(context: reads[answeredCount].context, index: reads[answeredCount].index))
            answeredCount += 1
        }
        reads.removeFirst(answeredCount)
        startReadRound(into: &ready)
    }

    mutating func failReads(into ready: inout RaftReady) {
        for read in reads { ready.failedReads.append(read.context) }
        reads.removeAll()
        confirmedRound = readRound
    }
}
