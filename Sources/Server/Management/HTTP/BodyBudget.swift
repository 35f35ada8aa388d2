/// Bounds the memory that large request bodies take together. They wait for it in the order of their arrival.
actor BodyBudget {
    private static let total = 64 << 20

    private var used = 0
    private var waiting: [(bytes: Int, turn: CheckedContinuation<Void, Never>)] = []

    var isContended: Bool { !waiting.isEmpty }

    /// A request that needs more than the whole budget runs alone.
    func take(_ bytes: Int) async {
        await withCheckedContinuation {
            waiting.append((bytes, $0))
            admit()
        }
    }

    func giveBack(_ bytes: Int) {
        used -= bytes
        admit()
    }

    private func admit() {
        while let first = waiting.first, used == 0 || used + first.bytes <= Self.total {
            used += first.bytes
            waiting.removeFirst().turn.resume()
        }
    }
}
