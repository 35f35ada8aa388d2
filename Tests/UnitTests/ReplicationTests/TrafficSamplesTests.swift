import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing

@Suite struct TrafficSamplesTests {
    /// Returns a sample in which a tenth of the published messages are still ready.
    private func queue(_ published: UInt64) -> QueueSample {
        var sample = QueueSample(ready: Int(published) / 10)
        sample.traffic.published = published
        return sample
    }

    @Test func steadyFlowYieldsItsRate() {
        var samples = TrafficSamples()
        var last = Instant.zero
        for tenth in 1...300 {
            last = Instant.zero + .seconds(100) + .milliseconds(UInt64(tenth) * 100)
            samples.noteActivity(at: last, queue(UInt64(tenth - 1) * 20))
        }
        let rates = samples.rates(at: last, queue(6_000))
        #expect(abs(rates.of(\.published) - 200) < 5 && abs(rates.ready - 20) < 1 && rates.unacknowledged == 0)
        // After six idle seconds all rates are zero.
        #expect(samples.rates(at: last + .seconds(6), queue(6_000)) == QueueRates())
    }

    @Test func idlePeriodDoesNotDiluteLaterRate() {
        var samples = TrafficSamples()
        let start = Instant.zero + .seconds(100)
        samples.noteActivity(at: start, queue(0))
        let later = start + .seconds(3_600)
        samples.noteActivity(at: later, queue(1))
        #expect(samples.rates(at: later + .seconds(2), queue(101)).of(\.published) == 50)
    }
}
