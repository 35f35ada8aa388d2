import Bench
import FaultProbes
import Primitives
import Testing

extension MetadataStateModel {
    fileprivate mutating func step(to state: String, answered: Bool = true) {
        ask(for: state)
        if answered { answer() } else { giveUp() }
    }

    fileprivate mutating func observation(_ state: String, messages: UInt64 = 0) -> Observation {
        see(state, messages: messages, at: .zero + .seconds(2))
    }
}

@Suite struct MetadataStateModelTests {
    private func createdRegister(messages: UInt64 = 0) -> MetadataStateModel {
        var register = MetadataStateModel(name: "host h", start: .zero)
        register.step(to: "number 1")
        register.fill(messages)
        return register
    }

    @Test func confirmedStateIsExpected() {
        var register = createdRegister(messages: 10)
        #expect(register.observation("number 1", messages: 10) == .expected)
        // Unconfirmed messages may be present as well.
        #expect(register.observation("number 1", messages: 12) == .expected)
        register.step(to: "gone")
        #expect(register.observation("gone") == .expected)
        #expect(register.steps == 2 && register.unanswered == 0 && register.unexpectedStates == 0 && register.lost == 0)
        #expect(register.notes.isEmpty)
    }

    @Test func repeatedDeletionCountsAsAWrongStateAndLostMessages() {
        var register = createdRegister()
        register.step(to: "gone")
        register.step(to: "number 2")
        register.fill(10)
        #expect(register.observation("gone") == .wrong)
        #expect(register.unexpectedStates == 1 && register.lost == 10)
        #expect(
            register.notes == [
                "2.00 s: 10 of 10 confirmed messages were lost with host h",
                "2.00 s: host h is gone, but its last confirmed state is number 2",
            ])
    }

    @Test func missingMessagesAreLostEvenIfTheStateIsCorrect() {
        var register = createdRegister(messages: 8)
        #expect(register.observation("number 1", messages: 1) == .wrong)
        #expect(register.unexpectedStates == 0 && register.lost == 7)
    }

    @Test func unansweredStepIsResolvedByObservation() {
        var register = createdRegister(messages: 10)
        register.step(to: "gone", answered: false)
        // The deletion may take effect at any time, so no messages are expected.
        #expect(register.messages == 0)
        #expect(register.observation("number 1") == .undecided)
        #expect(register.observation("gone") == .expected)
        // Once observed, the deletion must not take effect again.
        register.step(to: "number 2")
        #expect(register.observation("gone") == .wrong)
        #expect(register.unanswered == 1 && register.unexpectedStates == 1 && register.lost == 0)
    }

    @Test func stateOlderThanBothCandidatesIsWrong() {
        var register = createdRegister()
        register.step(to: "gone")
        register.step(to: "number 2", answered: false)
        #expect(register.observation("number 1") == .wrong)
        #expect(register.unexpectedStates == 1)
    }

    @Test func switchingToANewObjectResetsTheState() {
        var register = createdRegister(messages: 10)
        register.switchObject(name: "host i")
        #expect(register.state == nil && register.messages == 0)
        register.step(to: "number 2", answered: false)
        #expect(register.observation("never heard of") == .undecided)
        #expect(register.observation("number 2") == .expected)
        #expect(register.unexpectedStates == 0 && register.steps == 2)
    }

    /// A node may reply, act without replying, or do nothing. Only a step that takes effect twice is a violation.
    @Test(arguments: 1...50 as ClosedRange<UInt64>)
    func onlyStepsThatTakeEffectTwiceAreReported(_ seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var register = MetadataStateModel(name: "host 0", start: .zero)
        var actual = "gone"
        var number = 0
        for _ in 0..<200 {
            number += 1
            let next = actual == "gone" ? "number \(number)" : "gone"
            let fate = random.next(below: 10)
            register.step(to: next, answered: fate > 2)
            if fate != 0 { actual = next }
            if register.observation(actual) == .undecided {
                #expect(fate == 0)
                register.switchObject(name: "host \(number)")
                actual = "gone"
            }
        }
        #expect(register.unexpectedStates == 0 && register.lost == 0 && register.unanswered > 0)

        let repeated = actual
        for state in ["between", "number \(number + 1)"] { register.step(to: state) }
        #expect(register.observation(repeated) == .wrong)
    }
}
