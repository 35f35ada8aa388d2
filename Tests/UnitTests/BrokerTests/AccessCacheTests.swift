import Gateway
import Primitives
import Testing

struct AccessAnswersTests {
    private let known = PermissionRequest.virtualHost("known")
    private let other = PermissionRequest.virtualHost("other")

    private func at(_ seconds: UInt64) -> Instant { Instant.zero + .seconds(seconds) }

    @Test func anAllowedAccessOutlastsFailuresForFiveMinutes() {
        var answers = AccessCache()
        _ = answers.record(.allowed, on: known, now: at(0))
        for second in stride(from: UInt64(60), through: 300, by: 5) {
            #expect(answers.decision(on: known, now: at(second)) == nil)
            _ = answers.record(.unavailable, on: known, now: at(second))
            let expected: AccessDecision = second < 300 ? .allowed : .unavailable
            #expect(answers.decision(on: known, now: at(second + 1)) == expected)
        }
    }

    @Test func aFailureDoesNotRestoreARevokedAccess() {
        var answers = AccessCache()
        _ = answers.record(.allowed, on: known, now: at(0))
        _ = answers.record(.denied, on: known, now: at(60))
        _ = answers.record(.unavailable, on: known, now: at(70))
        #expect(answers.decision(on: known, now: at(70)) == .unavailable)
    }

    @Test func provokedFailuresDoNotPutOffARenewalForLong() {
        var answers = AccessCache()
        _ = answers.record(.allowed, on: known, now: at(0))
        _ = answers.record(.unavailable, on: known, now: at(60))
        for second in UInt64(61)...95 { _ = answers.record(.unavailable, on: other, now: at(second)) }
        #expect(answers.decision(on: known, now: at(95)) == nil)
    }

    @Test func aFailureOnANewQuestionProlongsNoOtherAnswer() {
        var answers = AccessCache()
        _ = answers.record(.allowed, on: known, now: at(0))
        _ = answers.record(.unavailable, on: other, now: at(59))
        #expect(answers.decision(on: known, now: at(60)) == nil)
    }
}
