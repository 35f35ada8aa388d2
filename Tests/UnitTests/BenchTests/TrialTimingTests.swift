import Bench
import FaultProbes
import Primitives
import Testing

extension TrialTiming {
    mutating func deliver(sentAt: Instant, at now: Instant) {
        deliver(MessageStamp(run: 1, publisher: 0, sequence: sentAt.nanoseconds, time: sentAt), isFirst: true, at: now)
    }
}

@Suite struct TrialTimingTests {
    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    /// One message per millisecond, confirmed after 1 ms and delivered after 2 ms, until the fault at 100 ms.
    private func timingAtFault() -> TrialTiming {
        var timing = TrialTiming()
        for time in 0..<100 as Range<UInt64> {
            if time >= 1 { timing.confirm(due: at(time - 1), sentAt: at(time - 1), at: at(time)) }
            if time >= 2 { timing.deliver(sentAt: at(time - 2), at: at(time)) }
            if time == 50 { timing.enter(.before) }
        }
        timing.fault(at: at(100))
        return timing
    }

    @Test func onlyMessagesSentAfterTheFaultEndTheOutage() {
        var timing = timingAtFault()
        // This message was in flight at the fault.
        timing.confirm(due: at(99), sentAt: at(99), at: at(110))
        timing.deliver(sentAt: at(99), at: at(111))
        #expect(!timing.isRecovered && timing.outage(takenOver: nil)?.length == nil)
        timing.deliver(sentAt: at(101), at: at(140))
        #expect(!timing.isRecovered)
        timing.confirm(due: at(101), sentAt: at(101), at: at(145))
        #expect(timing.isRecovered)
        timing.confirm(due: at(102), sentAt: at(102), at: at(150))
        #expect(timing.outage(takenOver: nil)?.length == .milliseconds(45))
        #expect(timing.firstDelivery == at(140) && timing.firstConfirm == at(145))
    }

    /// A stopping node keeps serving until another node takes over, so the outage is the later gap.
    @Test func aGapAfterTheFirstNewMessagesIsTheOutage() {
        var timing = timingAtFault()
        for time in 100..<130 as Range<UInt64> {
            timing.confirm(due: at(time), sentAt: at(time), at: at(time + 1))
            timing.deliver(sentAt: at(time), at: at(time + 1))
        }
        #expect(timing.isRecovered && timing.outage(takenOver: nil)?.length == .milliseconds(2))
        timing.confirm(due: at(130), sentAt: at(130), at: at(148))
        timing.deliver(sentAt: at(130), at: at(151))
        #expect(timing.outage(takenOver: nil)?.length == .milliseconds(21))
        #expect(timing.outage(takenOver: nil)?.began == at(130))
        // The gap counts only if the takeover happened after the gap began.
        #expect(timing.outage(takenOver: at(129))?.length == .milliseconds(2))
        #expect(timing.outage(takenOver: at(140))?.length == .milliseconds(21))
        // Gaps after the fault has been healed do not extend the outage.
        timing.enter(.restored)
        timing.confirm(due: at(152), sentAt: at(152), at: at(400))
        timing.deliver(sentAt: at(152), at: at(400))
        #expect(timing.outage(takenOver: nil)?.length == .milliseconds(21))
    }

    /// The part of a gap that precedes the fault does not count.
    @Test func theOutageBeginsWithTheFault() {
        var timing = timingAtFault()
        timing.confirm(due: at(101), sentAt: at(101), at: at(104))
        timing.deliver(sentAt: at(101), at: at(104))
        #expect(timing.outage(takenOver: nil)?.length == .milliseconds(4))
        timing.enter(.restored)
        #expect(timing.deliveryGaps[TrialTiming.Phase.outage.rawValue].length == .milliseconds(5))
    }

    /// If a message is sent both before and after the fault, its delivery may come from the first send.
    @Test func resendCountsAsFirstConfirmButNotAsFirstDelivery() {
        var timing = timingAtFault()
        timing.deliver(sentAt: at(99), at: at(130))
        timing.confirm(due: at(99), sentAt: at(120), at: at(135))
        #expect(timing.firstConfirm == at(135) && timing.firstDelivery == nil)
    }

    @Test func gapsBelongToThePhaseInWhichTheyEnd() {
        var timing = timingAtFault()
        timing.confirm(due: at(99), sentAt: at(99), at: at(160))
        timing.deliver(sentAt: at(98), at: at(170))
        timing.enter(.restored)
        timing.confirm(due: at(200), sentAt: at(200), at: at(205))
        timing.enter(.draining)
        let phases = [TrialTiming.Phase.before, .outage, .restored].map(\.rawValue)
        #expect(
            phases.map { timing.confirmGaps[$0].length } == [.milliseconds(1), .milliseconds(61), .milliseconds(45)])
        #expect(timing.confirmGaps[TrialTiming.Phase.outage.rawValue].began == at(99))
        #expect(timing.deliveryGaps[TrialTiming.Phase.outage.rawValue].length == .milliseconds(71))
    }

    @Test func latencyCountsFromTheDueTime() {
        var timing = TrialTiming()
        timing.confirm(due: at(10), sentAt: at(30), at: at(35))
        #expect(timing.worstConfirm == .milliseconds(25))
        #expect(timing.latenciesBefore.count == 1)
    }

}
