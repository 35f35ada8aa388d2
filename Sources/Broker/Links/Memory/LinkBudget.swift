/// The memory that the links of one node may fill with messages.
///
/// A link cannot give memory back while its target is stalled. Half of the budget is therefore divided equally, and a
/// link can borrow only half of what is free in the rest. A message that exceeds a link's allowance needs one of a few
/// turns.
package final class LinkBudget {
    /// More than this makes no link faster.
    private static let largestAllowance = 64 << 20
    /// A larger share would be at the expense of links that start later.
    private static let largestShare = 1 << 20
    private static let turns = 4

    package let limit: Int
    /// The bytes that the links hold, or that their sources may send without being asked again.
    package private(set) var used = 0
    private var links = 0
    private var freeTurns = LinkBudget.turns
    /// Oldest first.
    private var waiting: [LinkIntake] = []

    package init(limit: Int) { self.limit = limit }

    /// What each link may hold, whatever the others do.
    var share: Int { max(1, min(limit / 2 / max(links, 1), LinkBudget.largestShare)) }

    /// What a link may hold that accounts for `own` of the used bytes.
    func allowance(counting own: Int) -> Int {
        min(max(share, (limit / 2 - (used - own)) / 2), LinkBudget.largestAllowance)
    }

    func addLinks(_ count: Int) { links += count }

    func charge(_ bytes: Int) { used += bytes }

    /// Returns whether the link has a turn now. If not, it is told when it has.
    func requestTurn(for intake: LinkIntake) -> Bool {
        guard freeTurns > 0 else {
            waiting.append(intake)
            return false
        }
        freeTurns -= 1
        return true
    }

    func withdrawRequest(of intake: LinkIntake) { waiting.removeAll { $0 === intake } }

    func endTurn() {
        if waiting.isEmpty { freeTurns += 1 } else { waiting.removeFirst().beginTurn() }
    }
}
