import Logging
package import Primitives
import Synchronization

/// The decisions of an external backend for one login.
///
/// Permission checks are synchronous. A check without a cached answer is denied and recorded. The operation then calls
/// `askUndecided`, and restarts when the answers arrive. Code that omits this call fails closed.
package final class Authorization: Hashable, Sendable {
    /// How long a publisher can go on after the answer that allowed it has expired.
    static let recheckInterval = Interval.seconds(5)
    /// The pause before a failed backend is asked again for an operation that waits.
    private static let retryDelay = Interval.seconds(1)
    /// The shortest time between two log lines about failures for one login.
    private static let warningInterval = Interval.seconds(60)
    /// The maximum number of backend queries in one batch, and the maximum total size of their names in bytes.
    private static let questionLimit = (count: 1_024, bytes: 512 << 10)

    private typealias Decisions = [(question: AccessQuestion, decision: AccessDecision)]

    private struct State {
        var answers = AccessAnswers()
        var undecided: Set<AccessQuestion> = []
        var undecidedSize = 0
        var lastFailure: LoginRefusal?
        var hasBeenUnavailable = false
        var nextWarning = Instant.zero
    }

    package let policy: any AccessPolicy
    private let client: LoginClient
    /// The HTTP API checks permissions on other threads than the broker's.
    private let state = Mutex(State())

    package init(_ policy: any AccessPolicy, for client: LoginClient) {
        self.policy = policy
        self.client = client
    }

    package static func == (a: Authorization, b: Authorization) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }

    /// - Parameter now: nil to use an answer of any age.
    package func allows(_ question: AccessQuestion, now: Instant?) -> Bool {
        decision(on: question, now: now) == .allowed
    }

    func decision(on question: AccessQuestion, now: Instant?) -> AccessDecision {
        if let isAllowed = policy.decision(on: question, for: client) { return AccessDecision(isAllowed: isAllowed) }
        return state.withLock { state in
            if let known = state.answers.decision(on: question, now: now) { return known }
            let limit = Authorization.questionLimit
            let hasRoom = state.undecided.count < limit.count && state.undecidedSize < limit.bytes
            if hasRoom && state.undecided.insert(question).inserted { state.undecidedSize += question.size }
            return .denied
        }
    }

    /// Whether the policy denies the access without asking its backend.
    func revokes(_ question: AccessQuestion) -> Bool { policy.decision(on: question, for: client) == false }

    /// Why the backend last failed to answer a question, if it has.
    package var lastFailure: LoginRefusal? { state.withLock { $0.lastFailure } }

    /// Whether the backend was unavailable for any question since the login.
    package var hasBeenUnavailable: Bool { state.withLock { $0.hasBeenUnavailable } }

    var hasUndecided: Bool { state.withLock { !$0.undecided.isEmpty } }

    /// Asks the backend the questions that checks have noted.
    ///
    /// - Parameters:
    ///   - mayWait: whether to ask again after a failure for which no earlier answer can stand in.
    ///   - done: called on the broker's event loop when all are decided, but never within this call.
    /// - Returns: false, without calling `done`, if there are none.
    func askUndecided(
        for user: String, on broker: BrokerLoop, retryingWhile mayWait: @escaping () -> Bool,
        _ done: @escaping () -> Void
    ) -> Bool {
        let questions = state.withLock { state in
            defer { state.undecided = [] }
            state.undecidedSize = 0
            return Array(state.undecided)
        }
        guard !questions.isEmpty else { return false }
        decide(questions, for: user, on: broker, retryingWhile: mayWait, done)
        return true
    }

    private func decide(
        _ questions: [AccessQuestion], for user: String, on broker: BrokerLoop,
        retryingWhile mayWait: @escaping () -> Bool, _ done: @escaping () -> Void
    ) {
        ask(questions, for: user, on: broker) { [self] decisions in
            let now = broker.now
            let isIncomplete = decisions.contains { question, decision in
                decision == .unavailable && !state.withLock { $0.answers.isInGracePeriod(question, now: now) }
            }
            guard isIncomplete && mayWait() else {
                record(decisions, on: broker)
                return done()
            }
            record(decisions.filter { $0.decision != .unavailable }, on: broker)
            // Denied queries are repeated too, because the denials would expire during the wait.
            let remaining = decisions.filter { $0.decision != .allowed }.map(\.question)
            broker.node.schedule(after: Authorization.retryDelay) { [self] in
                decide(remaining, for: user, on: broker, retryingWhile: mayWait, done)
            }
        }
    }

    private func ask(
        _ questions: [AccessQuestion], for user: String, on broker: BrokerLoop, _ done: @escaping (Decisions) -> Void
    ) {
        var decisions = Decisions()
        for question in questions {
            policy.ask(question, for: client, on: broker) { [self] result in
                switch result {
                case .success(let isAllowed): decisions.append((question, AccessDecision(isAllowed: isAllowed)))
                case .failure(let failure):
                    decisions.append((question, failure.isUnavailable ? .unavailable : .denied))
                    report(failure, of: question, for: user, on: broker)
                }
                if decisions.count == questions.count { broker.node.schedule(after: .zero) { done(decisions) } }
            }
        }
    }

    private func report(_ failure: LoginRefusal, of question: AccessQuestion, for user: String, on broker: BrokerLoop) {
        let now = broker.now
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
        broker.logger.warning("\(question) \(outcome): \(failure)", metadata: ["user": "\(user)"])
    }

    private func record(_ decisions: Decisions, on broker: BrokerLoop) {
        let now = broker.now
        // Failures come last, so that a success among them does not end the use of expired answers.
        let failures = decisions.filter { $0.decision == .unavailable }
        for (question, decision) in decisions.filter({ $0.decision != .unavailable }) + failures {
            let expiry = state.withLock { $0.answers.record(decision, on: question, now: now) }
            if let expiry { broker.refreshRoutes(at: expiry) }
        }
    }
}
