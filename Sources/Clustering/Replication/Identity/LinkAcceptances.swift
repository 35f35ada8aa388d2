import Primitives

/// What one peer link needs to remember about accepted starts, because its two ends hear of them at different times.
struct LinkAcceptances {
    /// The pending acceptances that were sent on the link. A list that the peer sent before it read them still has the
    /// starts that they cancel.
    private(set) var sent: [StoreID: Incarnation] = [:]
    /// The acceptances that the peer lacked when the link diverged, if that was the only reason.
    private var missed: [StoreID: Incarnation] = [:]

    mutating func noteSent(_ histories: StartHistories) { sent.merge(histories.acceptances, uniquingKeysWith: max) }

    mutating func noteDivergence(between own: StartHistories, and theirs: StartHistories) {
        let unknown = own.followed.acceptedStarts.filter { !theirs.isFollowed($1, on: $0) }
        missed = own.followed.merged(with: theirs.followed.dropping(before: unknown)) == nil ? [:] : unknown
    }

    /// Whether the peer has heard of an acceptance that was on its way when the link diverged. A later acceptance
    /// would also make the lists agree, but not the logs.
    func hasCaughtUp(_ theirs: StartHistories) -> Bool { theirs.acceptedStarts.contains { missed[$0] == $1 } }
}
