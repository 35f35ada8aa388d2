import HTTPTypes
import Hummingbird

/// Bounds the memory of large request bodies. They share a small budget, and one at a time may exceed it.
actor BodyBudget {
    private static let capacity = 12 << 20
    /// Requests that need more than this may use only two thirds of the budget.
    static let smallRequestLimit = 1 << 20
    /// The memory of a connection whose request waits, most of which is input that was read ahead.
    private static let bytesPerWaiter = 160 << 10
    /// So many of a user's requests may wait, however many of other users do.
    private static let waitersPerUser = 4

    struct Claim: Sendable {
        let user: String
        let bytes: Int
        let isSmall: Bool
    }

    enum Grant {
        case share
        /// The holder may exceed the budget.
        case exclusiveSlot
    }

    private var usedBytes: [String: Int] = [:]
    /// The user whose request may exceed the budget now.
    private var exclusiveUser: String?
    private var waiting: [(claim: Claim, start: CheckedContinuation<Grant, Never>)] = []

    /// Whether a request of that size would help a waiting one by ending. A small one frees too little for a large one.
    func isContended(forSmall isSmall: Bool) -> Bool { waiting.contains { $0.claim.isSmall || !isSmall } }

    /// Returns false if the claim does not fit. No user can take the last sixth of what its requests may use.
    func take(_ claim: Claim) -> Bool {
        let limit = claim.isSmall ? Self.capacity : Self.capacity / 3 * 2
        let own = usedBytes[claim.user, default: 0] + claim.bytes
        guard usedBytes.values.reduce(claim.bytes, +) <= limit, own <= limit / 6 * 5 else { return false }
        usedBytes[claim.user] = own
        return true
    }

    /// Waits until the claim fits or the exclusive slot is free.
    ///
    /// - Throws: 503 if the waiting requests have used up a quarter of the memory limit.
    func wait(for claim: Claim, memoryLimit: Int) async throws -> Grant {
        if take(claim) { return .share }
        guard exclusiveUser != nil else {
            exclusiveUser = claim.user
            return .exclusiveSlot
        }
        guard
            waiting.count < memoryLimit / 4 / Self.bytesPerWaiter
                || waiting.count(where: { $0.claim.user == claim.user && $0.claim.isSmall == claim.isSmall })
                    < Self.waitersPerUser
        else {
            throw HTTPError(.serviceUnavailable, headers: [.retryAfter: "1"], message: "too many uploads are waiting")
        }
        return await withCheckedContinuation { waiting.append((claim, $0)) }
    }

    func giveBack(_ bytes: Int, of user: String) {
        let rest = usedBytes[user, default: 0] - bytes
        usedBytes[user] = rest == 0 ? nil : rest
        for waiter in exchange(&waiting, with: []) {
            if take(waiter.claim) { waiter.start.resume(returning: .share) } else { waiting.append(waiter) }
        }
    }

    /// The user's other requests go to the back, so that one user's many connections cannot starve the others.
    func releaseExclusiveSlot() {
        waiting = waiting.filter { $0.claim.user != exclusiveUser } + waiting.filter { $0.claim.user == exclusiveUser }
        exclusiveUser = waiting.first?.claim.user
        if exclusiveUser != nil { waiting.removeFirst().start.resume(returning: .exclusiveSlot) }
    }
}
