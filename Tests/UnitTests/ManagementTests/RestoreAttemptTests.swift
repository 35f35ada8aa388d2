import ManagementClient
import Testing

@Suite struct RestoreAttemptTests {
    @Test func attemptMatchesOnlyItsOwnBackup() {
        let attempt = RestoreAttempt(of: 77)
        #expect(attempt.isMeant(for: 77) && !attempt.isMeant(for: 78))
        // Earlier releases did not record which backup an attempt was for.
        #expect(RestoreAttempt(5).isMeant(for: 77))
    }
}
