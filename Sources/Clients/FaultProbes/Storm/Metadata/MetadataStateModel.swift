import Bench
package import Primitives

/// A pure model of one metadata object, against which the states that nodes report are checked.
///
/// Each step is sent once, to one node. An answered step has taken effect. An unanswered step may take effect at any
/// time or never, until a node shows its effect. No step may take effect twice, so from then on any other state is a
/// violation.
package struct MetadataStateModel: Sendable {
    package enum Observation: Hashable, Sendable {
        /// The state matches the last step.
        case expected
        /// An unanswered step has not taken effect but still may, so the state is unpredictable.
        case undecided
        /// The state does not match the last step, or messages are missing.
        case wrong
    }

    private static let maximumNotes = 10

    private let start: Instant
    private var name: String
    /// The state after the last step that is known to have taken effect; nil before the first.
    package private(set) var state: String?
    /// The state that the unanswered step would produce.
    private var pendingState: String?

    /// The number of confirmed messages that the queue must hold.
    package private(set) var messages: UInt64 = 0
    package private(set) var steps: UInt64 = 0
    package private(set) var unanswered: UInt64 = 0
    /// The number of observed states that differed from the last requested one.
    package private(set) var unexpectedStates: UInt64 = 0
    package private(set) var lost: UInt64 = 0
    /// The first violations, one line each.
    package private(set) var notes: [String] = []
    /// The error that ended the checks early.
    package var problem: String?

    /// - Parameter name: the first object's name in `notes`.
    package init(name: String, start: Instant) {
        self.name = name
        self.start = start
    }

    /// Switches to a new object after the state of the previous one has become unpredictable.
    package mutating func switchObject(name: String) {
        self.name = name
        state = nil
        pendingState = nil
        messages = 0
    }

    /// Records a request for this state. The messages that depend on the old state may now disappear.
    package mutating func ask(for state: String) {
        steps += 1
        pendingState = state
        messages = 0
    }

    package mutating func answer() {
        state = pendingState ?? state
        pendingState = nil
    }

    /// Records that the step timed out or failed.
    package mutating func giveUp() { unanswered += 1 }

    /// Records the messages confirmed after the last step. They must remain until the next step.
    package mutating func fill(_ count: UInt64) { messages = count }

    /// Checks the state and message count reported by a node that has applied all confirmed changes.
    package mutating func see(_ observedState: String, messages count: UInt64 = 0, at now: Instant) -> Observation {
        if count < messages {
            lost += messages - count
            recordViolation("\(messages - count) of \(messages) confirmed messages were lost with \(name)", at: now)
        }
        if let pendingState {
            if observedState == pendingState {
                answer()
                return .expected
            }
            if state == nil || observedState == state { return .undecided }
        } else if observedState == state {
            return count < messages ? .wrong : .expected
        }
        unexpectedStates += 1
        recordViolation("\(name) is \(observedState), but its last confirmed state is \(state ?? "unknown")", at: now)
        return .wrong
    }

    private mutating func recordViolation(_ what: String, at now: Instant) {
        guard notes.count < Self.maximumNotes else { return }
        notes.append("\((now - start).inSeconds.fixed(2)) s: \(what)")
    }
}
