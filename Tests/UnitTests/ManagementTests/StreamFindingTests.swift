import Management
import Testing

@Suite struct StreamFindingTests {
    private var input = QueueDiagnosisInput(now: 10_000)

    private var sentences: [String] { input.findings.map(\.sentence) }

    @Test mutating func streamLengthIsNotABacklog() {
        (input.ready, input.consumerLags) = (50_000, [])
        #expect(sentences == ["The stream holds 50,000 messages"])
    }

    @Test mutating func aLagCountsOnlyIfItExceedsAFewSecondsOfPublishing() {
        (input.ready, input.consumerLags, input.rates.published) = (50_000, [0, 4_000], 1_000)
        #expect(input.findings.map(\.cause) == [.nothing])
        input.consumerLags = [0, 6_000, 9_000]
        #expect(
            sentences == [
                "2 of 3 consumers are up to 9,000 messages behind the end of the stream, which receives "
                    + "1,000 messages/s"
            ])
    }

    @Test mutating func reportsAnIncompleteReplica() {
        input.incompleteReplicas = ["warren-2": 70]
        #expect(
            sentences == [
                "The replica on warren-2 lacks 70 messages of the history and is asking the other replicas for them"
            ])
        input.consumerLags = []
        #expect(input.findings.map(\.cause) == [.incompleteReplica])
    }
}
