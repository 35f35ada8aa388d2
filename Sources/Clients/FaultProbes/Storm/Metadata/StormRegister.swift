import Bench
package import Primitives

/// What is known of a piece of metadata that is made and unmade step by step, and the judgement on what nodes show of
/// it: a pure record.
///
/// One node is asked for each step, once. When it answers, the step has taken effect. When it does not, the step may
/// have, may do so later or never; only a node that shows its effect decides that. No step takes effect twice, so
/// whatever else is seen from then on is something that nobody asked for last.
package struct StormRegister: Sendable {
    /// What a look at a node comes to.
    package enum Observation: Hashable, Sendable {
        /// As the last step left it.
        case expected
        /// A step without an answer has not taken effect, and still may: nothing can be expected any more.
        case undecided
        /// Not as the last step left it, or messages are missing.
        case wrong
    }

    private static let maximumNotes = 10

    private let start: Instant
    private var name: String
    /// As the last step that is known to have taken effect left it; nil before the first.
    package private(set) var state: String?
    /// What a step without an answer leads to.
    private var asked: String?

    /// Confirmed messages that have to be there.
    package private(set) var messages: UInt64 = 0
    /// Nodes were asked for so many steps.
    package private(set) var steps: UInt64 = 0
    package private(set) var unanswered: UInt64 = 0
    /// States that nobody had asked for last.
    package private(set) var cameBack: UInt64 = 0
    /// Confirmed messages that were gone.
    package private(set) var lost: UInt64 = 0
    /// The first violations, one line each.
    package private(set) var notes: [String] = []
    /// Why nothing more could be found out.
    package var problem: String?

    /// - Parameter name: how notes call the first object.
    package init(name: String, start: Instant) {
        self.name = name
        self.start = start
    }

    /// Another object takes the place of one of which nothing can be expected any more.
    package mutating func startAnew(name: String) {
        self.name = name
        state = nil
        asked = nil
        messages = 0
    }

    /// A node is asked for a step that leads to this state. From now on messages may go with the old one.
    package mutating func ask(for state: String) {
        steps += 1
        asked = state
        messages = 0
    }

    /// The node has made the step.
    package mutating func answer() {
        state = asked ?? state
        asked = nil
    }

    /// The node gave no answer, or another than yes.
    package mutating func giveUp() { unanswered += 1 }

    /// So many messages were confirmed behind the last step, and nothing may take them away before the next.
    package mutating func fill(_ count: UInt64) { messages = count }

    /// A node that knows all that was confirmed before shows this state, and so many messages.
    package mutating func see(_ seen: String, messages count: UInt64 = 0, at now: Instant) -> Observation {
        if count < messages {
            lost += messages - count
            note("\(messages - count) of \(messages) confirmed messages were lost with \(name)", at: now)
        }
        if let asked {
            if seen == asked {
                answer()
                return .expected
            }
            if state == nil || seen == state { return .undecided }
        } else if seen == state {
            return count < messages ? .wrong : .expected
        }
        cameBack += 1
        note("\(name) is \(seen), but its last confirmed state is \(state ?? "unknown")", at: now)
        return .wrong
    }

    private mutating func note(_ what: String, at now: Instant) {
        guard notes.count < Self.maximumNotes else { return }
        notes.append("\((now - start).inSeconds.fixed(2)) s: \(what)")
    }
}
