/// The memory that the links of one node may fill with messages.
///
/// A link cannot release memory while its target is stalled. Half of the budget is therefore divided into equal quotas,
/// and a link can borrow only half of what is free in the rest. A message that exceeds a link's allowance needs a
/// *permit*, of which the node has only a few.
package final class LinkBudget {
    /// A larger allowance does not make a link faster.
    private static let largestAllowance = 64 << 20
    /// A larger quota would leave too little for links that start later.
    private static let largestQuota = 1 << 20
    private static let oversizePermits = 4

    package let limit: Int
    /// The bytes that the links hold, or that their sources may send without being asked again.
    package private(set) var used = 0
    private var linkCount = 0
    private var freePermits = LinkBudget.oversizePermits
    /// Oldest first.
    private var permitWaiters: [LinkFlowControl] = []

    package init(limit: Int) { self.limit = limit }

    /// The bytes that each link may hold, regardless of the others.
    var quota: Int { max(1, min(limit / 2 / max(linkCount, 1), LinkBudget.largestQuota)) }

    /// The bytes that a link may hold, including borrowed ones, if it is currently charged `chargedBytes` bytes.
    func allowance(counting chargedBytes: Int) -> Int {
        min(max(quota, (limit / 2 - (used - chargedBytes)) / 2), LinkBudget.largestAllowance)
    }

    func addLinks(_ count: Int) { linkCount += count }

    func charge(_ bytes: Int) { used += bytes }

    /// Returns whether the link gets a permit now. If not, its `grantPermit` is called later.
    func requestPermit(for flowControl: LinkFlowControl) -> Bool {
        guard freePermits > 0 else {
            permitWaiters.append(flowControl)
            return false
        }
        freePermits -= 1
        return true
    }

    func withdrawRequest(of flowControl: LinkFlowControl) { permitWaiters.removeAll { $0 === flowControl } }

    func releasePermit() {
        if permitWaiters.isEmpty { freePermits += 1 } else { permitWaiters.removeFirst().grantPermit() }
    }
}
