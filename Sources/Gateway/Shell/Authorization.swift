import Logging
package import Primitives
import Synchronization

/// The decisions of an external backend for one login.
///
/// Permission checks cannot wait. A check whose answer is not known yet is denied and noted. The operation then calls
/// `askUndecided`, and starts again when the answers are there. Code that does not do that fails closed.
package final class Authorization: Hashable, Sendable {
    /// How long an answer is used. RabbitMQ also asks again after a minute.
    static let lifetimes = (allowed: Interval.seconds(60), denied: Interval.seconds(2))
    /// The most answers that are kept, and the most questions that are asked together.
    private static let limits = (answers: 4_096, questions: 1_024)
    /// The same limits in bytes of names.
    private static let sizeLimits = (answers: 2 << 20, questions: 512 << 10)

    private struct State {
        var answers: [AccessQuestion: (isAllowed: Bool, expiry: Instant)] = [:]
        /// The questions in `answers`, oldest first.
        var order = Ring<AccessQuestion>()
        var undecided: Set<AccessQuestion> = []
        var sizes = (answers: 0, undecided: 0)
        var lastFailure: LoginRefusal?
    }

    package let policy: any AccessPolicy
    private let client: LoginClient
    /// The HTTP API checks permissions on other threads than the broker's.
    private let state = Mutex(State())

    package init(_ policy: any AccessPolicy, for client: LoginClient) { (self.policy, self.client) = (policy, client) }

    package static func == (a: Authorization, b: Authorization) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }

    /// - Parameter now: nil to use an answer of any age.
    package func allows(_ question: AccessQuestion, now: Instant?) -> Bool {
        if let decision = policy.decision(on: question, for: client) { return decision }
        return state.withLock { state in
            if let known = state.answers[question], now.map({ $0 < known.expiry }) ?? true { return known.isAllowed }
            let hasRoom =
                state.undecided.count < Authorization.limits.questions
                && state.sizes.undecided < Authorization.sizeLimits.questions
            if hasRoom && state.undecided.insert(question).inserted { state.sizes.undecided += question.size }
            return false
        }
    }

    /// Whether the policy denies the access without asking its backend.
    func revokes(_ question: AccessQuestion) -> Bool { policy.decision(on: question, for: client) == false }

    /// Why the backend last failed to answer a question, if it has.
    package var lastFailure: LoginRefusal? { state.withLock { $0.lastFailure } }

    var hasUndecided: Bool { state.withLock { !$0.undecided.isEmpty } }

    /// Asks the backend the questions that checks have noted.
    ///
    /// - Parameter done: called on the broker's event loop when all are answered, but never within this call.
    /// - Returns: false, without calling `done`, if there are none.
    func askUndecided(for user: String, on broker: BrokerLoop, _ done: @escaping () -> Void) -> Bool {
        let questions = state.withLock { state in
            defer { (state.undecided, state.sizes.undecided) = ([], 0) }
            return state.undecided
        }
        guard !questions.isEmpty else { return false }
        broker.refreshRoutes(after: Authorization.lifetimes.allowed)
        var (answers, failure) = ([(AccessQuestion, Bool)](), LoginRefusal?.none)
        for question in questions {
            policy.ask(question, for: client, on: broker) { [self] result in
                if case .failure(let refusal) = result, failure == nil {
                    failure = refusal
                    self.state.withLock { $0.lastFailure = refusal }
                    broker.logger.warning(
                        "\(question) is denied, because the login backend failed: \(refusal)",
                        metadata: ["user": "\(user)"])
                }
                answers.append((question, result == .success(true)))
                guard answers.count == questions.count else { return }
                broker.node.schedule(after: .zero) { [self] in
                    store(answers, now: broker.now)
                    done()
                }
            }
        }
        return true
    }

    private func store(_ answers: [(AccessQuestion, Bool)], now: Instant) {
        state.withLock { state in
            for (question, isAllowed) in answers {
                let expiry = now + (isAllowed ? Authorization.lifetimes.allowed : Authorization.lifetimes.denied)
                if state.answers.updateValue((isAllowed, expiry), forKey: question) == nil {
                    state.order.append(question)
                    state.sizes.answers += question.size
                }
            }
            while state.order.count > Authorization.limits.answers
                || state.sizes.answers > Authorization.sizeLimits.answers, let oldest = state.order.popFirst()
            {
                state.answers[oldest] = nil
                state.sizes.answers -= oldest.size
            }
        }
    }
}
