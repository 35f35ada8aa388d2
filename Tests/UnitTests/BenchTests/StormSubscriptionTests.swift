import Bench
import FaultProbes
import Testing

@Suite struct StormSubscriptionTests {
    private func send(_ number: UInt64) -> Send { Send(connection: 0, sequence: number) }

    @Test func prefetchLimitImpliesWhichAcksWereApplied() {
        var subscription = StormSubscription(prefetch: 3)
        for number in 0..<3 as Range<UInt64> { #expect(subscription.deliver(send(number)) == nil) }
        #expect(subscription.acknowledge(1) == send(0))
        #expect(subscription.acknowledge(1) == nil)
        subscription.requeue(2)
        #expect(subscription.acknowledge(3) == send(2))
        #expect(subscription.deliver(send(3)) == send(0))
        #expect(subscription.deliver(send(4)) == nil)
        #expect(subscription.deliver(send(5)) == send(2))
        #expect(subscription.prefetchOverruns == 0)
        #expect(subscription.acknowledge(4) == send(3))
        #expect(subscription.close() == [send(3)])
    }

    @Test func deliveriesBeyondThePrefetchAreCounted() {
        var subscription = StormSubscription(prefetch: 2)
        for number in 0..<3 as Range<UInt64> { #expect(subscription.deliver(send(number)) == nil) }
        #expect(subscription.prefetchOverruns == 1)
    }

    @Test func deliveriesBeyondThePrefetchCanStillBeAcked() {
        var subscription = StormSubscription(prefetch: 2)
        for number in 0..<3 as Range<UInt64> { _ = subscription.deliver(send(number)) }
        #expect((1...3).map { subscription.acknowledge($0) } == [send(0), send(1), send(2)])
        #expect(subscription.acknowledge(1) == nil)
    }
}
