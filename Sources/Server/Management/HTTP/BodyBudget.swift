/// Bounds the memory of large request bodies. They share a small budget, and one at a time may exceed it.
///
/// A request is charged only for the bytes received, so a stalled upload with a large `Content-Length` blocks no
/// others.
actor BodyBudget {
    private static let capacity = 12 << 20
    /// Requests that need more than this may use only two thirds of the budget.
    static let smallRequestLimit = 1 << 20

    private var usedBytes = 0
    /// The user whose request may exceed the budget now.
    private var exclusiveUser: String?
    private var waiting: [(user: String, start: CheckedContinuation<Void, Never>)] = []

    var isContended: Bool { !waiting.isEmpty }

    /// - Returns: false if the request has to wait for the exclusive slot, whose holder may exceed the budget.
    func take(_ bytes: Int, ofNeed need: Int) -> Bool {
        guard usedBytes + bytes <= (need <= Self.smallRequestLimit ? Self.capacity : Self.capacity / 3 * 2) else {
            return false
        }
        usedBytes += bytes
        return true
    }

    func giveBack(_ bytes: Int) { usedBytes -= bytes }

    func acquireExclusiveSlot(of user: String) async {
        if exclusiveUser != nil {
            await withCheckedContinuation { waiting.append((user, $0)) }
        } else {
            exclusiveUser = user
        }
    }

    /// The user's other requests go to the back, so that one user's many connections cannot starve the others.
    func releaseExclusiveSlot() {
        waiting = waiting.filter { $0.user != exclusiveUser } + waiting.filter { $0.user == exclusiveUser }
        exclusiveUser = waiting.first?.user
        if exclusiveUser != nil { waiting.removeFirst().start.resume() }
    }
}
