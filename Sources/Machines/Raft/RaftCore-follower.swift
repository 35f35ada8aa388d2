import Primitives

// A follower's handling of appends. `planted` tests for a bug that the simulator injects; it is false in a server.
extension RaftCore {
    mutating func onAppend(
        _ message: Append, from node: NodeID, _ configurations: [IndexedConfiguration], into ready: inout RaftReady
    ) {
        guard message.term >= term else {
            // The answer's higher term makes the old leader step down.
            reject(message, to: node, into: &ready)
            return
        }
        guard follow(node, term: message.term, into: &ready) else { return }
        successorRank = message.rank
        accept(message, from: node, configurations, into: &ready)
    }

    /// Accepts `node` as the leader of the given term, which is at least the current one. Reports a protocol violation
    /// and returns false if that term has another leader.
    mutating func follow(_ node: NodeID, term leaderTerm: Term, into ready: inout RaftReady) -> Bool {
        if leaderTerm > term || (role != .follower && role != .leader) {
            becomeFollower(leaderTerm, leader: node, into: &ready)
        }
        guard role == .follower, leader == nil || leader == node else {
            ready.violations.append(.secondLeader(node: node, term: leaderTerm))
            return false
        }
        setLeader(node, into: &ready)
        return true
    }

    /// Appends the current leader's entries if the logs match at `prevIndex`.
    private mutating func accept(
        _ message: Append, from node: NodeID, _ configurations: [IndexedConfiguration], into ready: inout RaftReady
    ) {
        let last = message.lastIndex
        if let limit = unverifiedAfter, message.prevIndex > limit {
            reject(message, to: node, into: &ready)
            return
        }
        if message.prevIndex >= log.baseIndex {
            guard let ownTerm = log.term(at: message.prevIndex) else {
                reject(message, to: node, into: &ready)
                return
            }
            guard ownTerm == message.prevTerm || planted(.blindAppend) else {
                guard message.prevIndex > commit else {
                    ready.violations.append(.conflictBelowCommit(node: node, index: message.prevIndex))
                    return
                }
                reject(message, to: node, into: &ready)
                return
            }
        } else if last >= log.baseIndex && message.entriesTerm != log.baseTerm {
            // Entries covered by the snapshot are committed and skipped. Only the last one's term can be checked.
            ready.violations.append(.conflictBelowCommit(node: node, index: log.baseIndex))
            return
        }
        // Truncate only on a conflict, because this append may be older and shorter than one already received.
        var index = max(message.prevIndex, log.baseIndex).next
        while index <= last, let ownTerm = log.term(at: index), ownTerm == message.entriesTerm {
            index = min(log.endOfTerm(at: index), last).next
        }
        if planted(.matchingEntriesTruncated) { index = min(index, max(message.prevIndex, commit, log.baseIndex).next) }
        let hasNewEntries = index <= last
        if hasNewEntries {
            guard message.entriesTerm >= (log.term(at: index - 1) ?? .zero) else {
                ready.violations.append(.conflictBelowCommit(node: node, index: index))
                return
            }
            if index <= log.lastIndex {
                guard index > commit else {
                    ready.violations.append(.conflictBelowCommit(node: node, index: index))
                    return
                }
                truncate(from: index, into: &ready)
            }
            log.append(count: last - index + 1, term: message.entriesTerm)
            ready.addPersist(index...last)
            for indexedConfiguration in configurations
            where indexedConfiguration.index >= index && indexedConfiguration.index <= last {
                configurationLog.append(indexedConfiguration)
            }
            adoptConfiguration(into: &ready)
        }
        matchedIndex = max(matchedIndex, last)
        if let limit = unverifiedAfter { markUnverified(after: max(limit, last)) }
        leaderCommit = message.commit
        let newCommit = min(message.commit, planted(.unverifiedCommit) ? log.lastIndex : matchedIndex)
        if newCommit > commit {
            commit = newCommit
            ready.commit = newCommit
        }
        // New entries are acknowledged once durable. Two replies do not wait for the disk: the first in a term, which
        // lets the leader start pipelining, and the reply to a ReadIndex heartbeat.
        if !hasNewEntries || message.readContext != 0 || acknowledged == nil {
            sendAccepted(message.readContext, into: &ready)
        }
    }

    private mutating func truncate(from index: LogIndex, into ready: inout RaftReady) {
        precondition(index > commit, "a committed entry would be dropped")
        log.truncate(from: index)
        configurationLog.truncate(from: index)
        if !planted(.overwrittenWriteCounts) {
            durableIndex = min(durableIndex, log.lastIndex)
            lastIndexAtTermStart = min(lastIndexAtTermStart, log.lastIndex)
        }
        ready.addTruncate(from: index)
    }

    private mutating func reject(_ message: Append, to node: NodeID, into ready: inout RaftReady) {
        let limit = min(message.prevIndex, unverifiedAfter ?? message.prevIndex)
        let hint = log.lastIndex(atMost: limit, termAtMost: message.prevTerm) ?? log.baseIndex
        let reply = AppendReply(
            term: term, isAccepted: false, index: message.prevIndex, hintIndex: hint,
            hintTerm: log.term(at: hint) ?? .zero, readContext: message.term == term ? message.readContext : 0,
            // False makes the leader forget that this follower acknowledged entries above `hintIndex`.
            mayVote: mayVote && isCounted && unverifiedAfter == nil)
        send(.appendReply(reply), to: node, into: &ready)
    }

    /// Builds a reply that reports how far this log is durable and matches the leader's.
    func acceptedReply(_ readContext: UInt64) -> AppendReply {
        AppendReply(
            term: term, isAccepted: true, index: min(durableIndex, matchedIndex), hintIndex: matchedIndex,
            readContext: readContext, mayVote: mayVote && isCounted, mayLead: canCampaign && eligibility.canServeAtOnce)
    }

    mutating func sendAccepted(_ readContext: UInt64, into ready: inout RaftReady) {
        guard let leader, role == .follower else { return }
        let reply = acceptedReply(readContext)
        acknowledged = reply.index
        send(.appendReply(reply), to: leader, into: &ready)
    }

    /// Acknowledges the entries that match the leader's log and have become durable since the last reply.
    mutating func acknowledgeDurable(into ready: inout RaftReady) {
        guard min(durableIndex, matchedIndex) > acknowledged ?? .zero else { return }
        sendAccepted(0, into: &ready)
    }
}
