import Logging
package import Primitives
import Synchronization

/// The decisions of an external backend for one login.
///
/// Permission checks are synchronous. A check without a cached answer is denied and recorded. The operation then calls
/// `askUndecided`, and restarts when the answers arrive. Code that omits this call fails closed.
package final class Authorization: Hashable, Sendable {
    /// How long a publisher can continue after the answer that allowed it has expired.
    package static let recheckInterval = Interval.seconds(5)
    /// The pause before a failed backend is asked again for an operation that waits.
    private static let retryDelay = Interval.seconds(1)
    /// The shortest time between two log lines about failures for one login.
    private static let warningInterval = Interval.seconds(60)
    /// The maximum number of backend queries in one batch, and the maximum total size of their names in bytes.
    private static let maxRequests = 1_024
    private static let maxRequestBytes = 512 << 10

    private typealias Decisions = [(request: PermissionRequest, decision: AccessDecision)]

    private struct State {
        var answers = AccessCache()
        var undecided: Set<PermissionRequest> = []
        var undecidedSize = 0
        var lastFailure: LoginRefusal?
        var hasBeenUnavailable = false
        var nextWarning = Instant.zero
    }

    package let policy: any AccessPolicy
    private let client: LoginClient
    /// Locked, because the HTTP API checks permissions on other threads than the gateway's.
    private let state = Mutex(State())

    package init(_ policy: any AccessPolicy, for client: LoginClient) {
        self.policy = policy
        self.client = client
    }

    package static func == (a: Authorization, b: Authorization) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }

    /// - Parameter now: nil to use an answer of any age.
    package func allows(_ request: PermissionRequest, now: Instant?) -> Bool {
        decision(on: request, now: now) == .allowed
    }

    func decision(on request: PermissionRequest, now: Instant?) -> AccessDecision {
        if let isAllowed = policy.decision(on: request, for: client) { return AccessDecision(isAllowed: isAllowed) }
        return state.withLock { state in
            if let cachedDecision = state.answers.decision(on: request, now: now) { return cachedDecision }
            let hasCapacity = state.undecided.count < Self.maxRequests && state.undecidedSize < Self.maxRequestBytes
            if hasCapacity && state.undecided.insert(request).inserted { state.undecidedSize += request.size }
            return .denied
        }
    }

    /// Whether the policy denies the access without asking its backend.
    func revokes(_ request: PermissionRequest) -> Bool { policy.decision(on: request, for: client) == false }

    package var lastFailure: LoginRefusal? { state.withLock { $0.lastFailure } }

    /// Whether the backend was unavailable for any request since the login.
    package var hasBeenUnavailable: Bool { state.withLock { $0.hasBeenUnavailable } }

    var hasUndecided: Bool { state.withLock { !$0.undecided.isEmpty } }

    /// Sends the backend the requests that permission checks could not decide.
    ///
    /// - Parameters:
    ///   - mayWait: whether to ask again after a failure for which no earlier answer can stand in.
    ///   - done: called on the broker's event loop when all are decided, but never within this call.
    /// - Returns: false, without calling `done`, if there are none.
    func askUndecided(
        for user: String, on gateway: GatewayContext, retryingWhile mayWait: @escaping () -> Bool,
        _ done: @escaping () -> Void
    ) -> Bool {
        let requests = state.withLock { state in
            defer { state.undecided = [] }
            state.undecidedSize = 0
            return Array(state.undecided)
        }
        guard !requests.isEmpty else { return false }
        decide(requests, for: user, on: gateway, retryingWhile: mayWait, done)
        return true
    }

    private func decide(
        _ requests: [PermissionRequest], for user: String, on gateway: GatewayContext,
        retryingWhile mayWait: @escaping () -> Bool, _ done: @escaping () -> Void
    ) {
        ask(requests, for: user, on: gateway) { [self] decisions in
            let now = gateway.now
            let hasBackendFailure = decisions.contains { request, decision in
                decision == .unavailable && !state.withLock { $0.answers.isInGracePeriod(request, now: now) }
            }
            guard hasBackendFailure && mayWait() else {
                record(decisions, on: gateway)
                return done()
            }
            record(decisions.filter { $0.decision != .unavailable }, on: gateway)
            // Denied queries are repeated too, because the denials would expire during the wait.
            let remaining = decisions.filter { $0.decision != .allowed }.map(\.request)
            gateway.node.schedule(after: Authorization.retryDelay) { [self] in
                decide(remaining, for: user, on: gateway, retryingWhile: mayWait, done)
            }
        }
    }

    private func ask(
        _ requests: [PermissionRequest], for user: String, on gateway: GatewayContext,
        _ done: @escaping (Decisions) -> Void
    ) {
        var decisions = Decisions()
        for request in requests {
            policy.ask(request, for: client, on: gateway) { [self] result in
                switch result {
                case .success(let isAllowed): decisions.append((request, AccessDecision(isAllowed: isAllowed)))
                case .failure(let failure):
                    decisions.append((request, failure.isUnavailable ? .unavailable : .denied))
                    report(failure, of: request, for: user, on: gateway)
                }
                if decisions.count == requests.count { gateway.node.schedule(after: .zero) { done(decisions) } }
            }
        }
    }

    private func report(
        _ failure: LoginRefusal, of request: PermissionRequest, for user: String, on gateway: GatewayContext
    ) {
        let now = gateway.now
        let isLogged = state.withLock { state in
            state.lastFailure = failure
            guard failure.isUnavailable else { return true }
            state.hasBeenUnavailable = true
            guard now >= state.nextWarning else { return false }
            state.nextWarning = now + Authorization.warningInterval
            return true
        }
        guard isLogged else { return }
        let outcome = failure.isUnavailable ? "cannot be checked, because the login backend failed" : "is denied"
        gateway.logger.warning("\(request) \(outcome): \(failure)", metadata: ["user": "\(user)"])
    }

    private func record(_ decisions: Decisions, on gateway: GatewayContext) {
        let now = gateway.now
        // Failures come last, so that a success among them does not end the use of expired answers.
        let failures = decisions.filter { $0.decision == .unavailable }
        for (request, decision) in decisions.filter({ $0.decision != .unavailable }) + failures {
            let expiry = state.withLock { $0.answers.record(decision, on: request, now: now) }
            if let expiry { gateway.refreshRoutes(at: expiry) }
        }
    }
}
