package import Primitives

package enum AccessDecision: Sendable {
    case allowed
    case denied
    /// The login backend has failed to decide. The client may try again later.
    case unavailable

    init(isAllowed: Bool) { self = isAllowed ? .allowed : .denied }
}

/// Caches a login backend's permission decisions for one login.
package struct AccessCache {
    /// How long an access stays allowed before the backend is asked again.
    private static let allowedLifetime = Interval.seconds(60)
    /// How long a denial or an undecided result is cached.
    private static let refusedLifetime = Interval.seconds(2)
    /// While the backend fails, an access stays allowed for this long after it was last allowed.
    private static let gracePeriod = Interval.seconds(300)
    /// How long expired answers are used after a failure, so that a client does not wait for a timeout on each of them.
    private static let renewalDelay = Interval.seconds(5)
    /// For this long after a failed renewal, other failed requests postpone the next renewal. This covers an operation
    /// that waits for a new answer and then needs its expired answers again.
    private static let delayLimit = Interval.seconds(30)
    private static let countLimit = 4_096
    /// The limit on the total size in bytes of the names in `answers`.
    private static let sizeLimit = 2 << 20

    private var answers: [PermissionRequest: (decision: AccessDecision, time: Instant)] = [:]
    /// The keys of `answers`, oldest first.
    private var order = Ring<PermissionRequest>()
    private var size = 0
    /// When to ask about expired answers again; nil unless the last attempt to renew one has failed.
    private var nextRenewal: Instant?
    private var lastFailedRenewal = Instant.zero

    package init() {}

    /// - Parameter now: nil to use an answer of any age.
    /// - Returns: nil if the backend has to be asked.
    package func decision(on request: PermissionRequest, now: Instant?) -> AccessDecision? {
        guard let answer = answers[request] else { return nil }
        guard let now else { return answer.decision }
        let lifetime = answer.decision == .allowed ? AccessCache.allowedLifetime : AccessCache.refusedLifetime
        if now < answer.time + lifetime { return answer.decision }
        guard let nextRenewal, now < nextRenewal, isInGracePeriod(request, now: now) else { return nil }
        return .allowed
    }

    /// Whether the access stays allowed if the backend fails now.
    func isInGracePeriod(_ request: PermissionRequest, now: Instant) -> Bool {
        answers[request].map { $0.decision == .allowed && now < $0.time + AccessCache.gracePeriod } ?? false
    }

    /// - Returns: when the accesses that this allows have to be checked again; nil if it allows none.
    package mutating func record(_ decision: AccessDecision, on request: PermissionRequest, now: Instant) -> Instant? {
        let isRenewal = isInGracePeriod(request, now: now)
        guard decision == .unavailable else {
            if isRenewal { nextRenewal = nil }
            store(decision, on: request, now: now)
            return decision == .allowed ? now + AccessCache.allowedLifetime : nil
        }
        if isRenewal { lastFailedRenewal = now } else { store(decision, on: request, now: now) }
        // A failed new request must not extend expired answers, because a client may be able to provoke the failure.
        guard isRenewal || (nextRenewal != nil && now < lastFailedRenewal + AccessCache.delayLimit) else { return nil }
        nextRenewal = now + AccessCache.renewalDelay
        return nextRenewal
    }

    private mutating func store(_ decision: AccessDecision, on request: PermissionRequest, now: Instant) {
        guard answers.updateValue((decision, now), forKey: request) == nil else { return }
        order.append(request)
        size += request.size
        while order.count > AccessCache.countLimit || size > AccessCache.sizeLimit, let oldest = order.popFirst() {
            answers[oldest] = nil
            size -= oldest.size
        }
    }
}
