import NIOCore
import Primitives
import Synchronization

/// Detects a stalled event loop by periodically submitting a probe task and measuring how long it waits.
///
/// An idle loop is woken once per period.
struct LoopStallProbe {
    private static let period = Interval.milliseconds(200)

    /// The number of the last probe task that ran, written by the event loop.
    private final class ProbeCounter: Sendable {
        let number = Atomic<UInt64>(0)
    }

    private let eventLoop: any EventLoop
    private let probeCounter = ProbeCounter()
    private var lastProbeNumber: UInt64 = 0
    private var lastProbeAt = Instant.zero

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Returns how long the current probe has been waiting, or zero if none is. Submits the next probe when it is due.
    mutating func age(now: Instant) -> Interval {
        let completedProbeNumber = probeCounter.number.load(ordering: .relaxed)
        if completedProbeNumber != lastProbeNumber { return now - lastProbeAt }
        if now - lastProbeAt >= LoopStallProbe.period {
            lastProbeNumber += 1
            lastProbeAt = now
            let probeCounter = probeCounter
            let number = lastProbeNumber
            eventLoop.execute { probeCounter.number.store(number, ordering: .relaxed) }
        }
        return .zero
    }
}
