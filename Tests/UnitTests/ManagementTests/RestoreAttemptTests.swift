import ManagementClient
import Testing

@Suite struct RestoreAttemptTests {
    @Test func anAttemptKnowsItsBackup() {
        let attempt = RestoreAttempt(of: 77)
        #expect(attempt.isMeant(for: 77) && !attempt.isMeant(for: 78))
        // Earlier releases did not say which it was.
        #expect(RestoreAttempt(5).isMeant(for: 77))
    }
}
