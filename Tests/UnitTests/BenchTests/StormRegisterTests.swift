import Bench
import FaultProbes
import Primitives
import Testing

extension StormRegister {
    fileprivate mutating func step(to state: String, answered: Bool = true) {
        ask(for: state)
        if answered { answer() } else { giveUp() }
    }

    fileprivate mutating func see(_ state: String, messages: UInt64 = 0) -> Observation {
        see(state, messages: messages, at: .zero + .seconds(2))
    }
}

@Suite struct StormRegisterTests {
    private func made(messages: UInt64 = 0) -> StormRegister {
        var register = StormRegister(name: "host h", start: .zero)
        register.step(to: "number 1")
        register.fill(messages)
        return register
    }

    @Test func whatStaysAsAnsweredIsFine() {
        var register = made(messages: 10)
        #expect(register.see("number 1", messages: 10) == .expected)
        // What was not confirmed may be there as well.
        #expect(register.see("number 1", messages: 12) == .expected)
        register.step(to: "gone")
        #expect(register.see("gone") == .expected)
        #expect(register.steps == 2 && register.unanswered == 0 && register.cameBack == 0 && register.lost == 0)
        #expect(register.notes.isEmpty)
    }

    @Test func aDeletionThatComesBackTakesMessagesWithIt() {
        var register = made()
        register.step(to: "gone")
        register.step(to: "number 2")
        register.fill(10)
        #expect(register.see("gone") == .wrong)
        #expect(register.cameBack == 1 && register.lost == 10)
        #expect(
            register.notes == [
                "2.00 s: 10 of 10 confirmed messages were lost with host h",
                "2.00 s: host h is gone, but its last confirmed state is number 2",
            ])
    }

    @Test func messagesMayBeMissingWhereTheStateIsRight() {
        var register = made(messages: 8)
        #expect(register.see("number 1", messages: 1) == .wrong)
        #expect(register.cameBack == 0 && register.lost == 7)
    }

    @Test func aStepWithoutAnAnswerIsDecidedByItsEffect() {
        var register = made(messages: 10)
        register.step(to: "gone", answered: false)
        // The messages may go at any moment, and that is all right.
        #expect(register.messages == 0)
        #expect(register.see("number 1") == .undecided)
        #expect(register.see("gone") == .expected)
        // From then on it must not happen again.
        register.step(to: "number 2")
        #expect(register.see("gone") == .wrong)
        #expect(register.unanswered == 1 && register.cameBack == 1 && register.lost == 0)
    }

    @Test func whatNeitherStepLeadsToCameBack() {
        var register = made()
        register.step(to: "gone")
        register.step(to: "number 2", answered: false)
        #expect(register.see("number 1") == .wrong)
        #expect(register.cameBack == 1)
    }

    @Test func nothingIsKnownOfAnotherObject() {
        var register = made(messages: 10)
        register.startAnew(name: "host i")
        #expect(register.state == nil && register.messages == 0)
        register.step(to: "number 2", answered: false)
        #expect(register.see("never heard of") == .undecided)
        #expect(register.see("number 2") == .expected)
        #expect(register.cameBack == 0 && register.steps == 2)
    }

    /// Nodes that answer, act without an answer or do nothing: all is well until a step takes effect twice.
    @Test(arguments: 1...50 as ClosedRange<UInt64>)
    func onlyWhatTakesEffectTwiceIsFound(_ seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var register = StormRegister(name: "host 0", start: .zero)
        var actual = "gone"
        var number = 0
        for _ in 0..<200 {
            number += 1
            let next = actual == "gone" ? "number \(number)" : "gone"
            let fate = random.next(below: 10)
            register.step(to: next, answered: fate > 2)
            if fate != 0 { actual = next }
            if register.see(actual) == .undecided {
                #expect(fate == 0)
                register.startAnew(name: "host \(number)")
                actual = "gone"
            }
        }
        #expect(register.cameBack == 0 && register.lost == 0 && register.unanswered > 0)

        let repeated = actual
        for state in ["between", "number \(number + 1)"] { register.step(to: state) }
        #expect(register.see(repeated) == .wrong)
    }
}
