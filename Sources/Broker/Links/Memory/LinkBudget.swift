/// The memory that the links of one node may fill with messages.
///
/// A link cannot release memory while its target is stalled. Half of the budget is therefore divided into equal quotas,
/// and a link can borrow only half of what is free in the rest. A message that exceeds a link's allowance needs a
/// *turn*: one of a few permits for oversized messages.
package final class LinkBudget {
    /// A larger allowance does not make a link faster.
    private static let largestAllowance = 64 << 20
    /// A larger quota would leave too little for links that start later.
    private static let largestQuota = 1 << 20
    private static let turns = 4

    package let limit: Int
    /// The bytes that the links hold, or that their sources may send without being asked again.
    package private(set) var used = 0
    private var links = 0
    private var freeTurns = LinkBudget.turns
    /// Oldest first.
    private var waiting: [LinkIntake] = []

    package init(limit: Int) { self.limit = limit }

    /// The bytes that each link may hold, regardless of the others.
    var quota: Int { max(1, min(limit / 2 / max(links, 1), LinkBudget.largestQuota)) }

    /// The bytes that a link may hold, including borrowed ones, if it is currently charged `own` bytes.
    func allowance(counting own: Int) -> Int {
        min(max(quota, (limit / 2 - (used - own)) / 2), LinkBudget.largestAllowance)
    }

    func addLinks(_ count: Int) { links += count }

    func charge(_ bytes: Int) { used += bytes }

    /// Returns whether the link gets a turn now. If not, its `beginTurn` is called later.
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
