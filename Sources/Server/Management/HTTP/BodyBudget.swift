/// Bounds the memory of large request bodies. They share a small budget, and one at a time may exceed it.
///
/// A request is charged only for the bytes received, so a stalled upload with a large `Content-Length` blocks no
/// others.
actor BodyBudget {
    private static let total = 12 << 20
    /// Requests that need more than this may use only two thirds of the budget.
    static let smallRequestLimit = 1 << 20

    private var used = 0
    /// The user whose request may exceed the budget now.
    private var turn: String?
    private var waiting: [(user: String, start: CheckedContinuation<Void, Never>)] = []

    var isContended: Bool { !waiting.isEmpty }

    /// - Returns: false if the request has to wait for its turn instead.
    func take(_ bytes: Int, ofNeed need: Int) -> Bool {
        guard used + bytes <= (need <= Self.smallRequestLimit ? Self.total : Self.total / 3 * 2) else { return false }
        used += bytes
        return true
    }

    func giveBack(_ bytes: Int) { used -= bytes }

    func awaitTurn(of user: String) async {
        if turn != nil { await withCheckedContinuation { waiting.append((user, $0)) } } else { turn = user }
    }

    /// The user's other requests go to the back, so that one user's many connections cannot starve the others.
    func endTurn() {
        waiting = waiting.filter { $0.user != turn } + waiting.filter { $0.user == turn }
        turn = waiting.first?.user
        if turn != nil { waiting.removeFirst().start.resume() }
    }
}
