import NodeTypes
import PeerLink
import Primitives
import Testing

/// A failure detector with a manual clock in milliseconds.
struct Timeline {
    static let one = NodeID(1)
    static let two = NodeID(2)

    var liveness: NodeLiveness
    var now: UInt64 = 1_000
    var verdicts: [LivenessVerdict] = []
    private var sequences: [UInt64] = [0, 0, 0]

    init(_ configuration: LivenessConfiguration = LivenessConfiguration()) {
        liveness = NodeLiveness(
            configuration: configuration, nodes: [Timeline.two, Timeline.one], now: Timeline.instant(1_000))
    }

    static func instant(_ milliseconds: UInt64) -> Instant { Instant(nanoseconds: milliseconds * 1_000_000) }

    mutating func receiveHeartbeat(
        _ node: NodeID = Timeline.one, incarnation: UInt32 = 1, disk: Interval = .zero, loop: Interval = .zero
    ) {
        sequences[Int(node.rawValue)] += 1
        let heartbeat = Heartbeat(
            node: node, incarnation: Incarnation(incarnation), sequence: sequences[Int(node.rawValue)],
            sentAt: Timeline.instant(now), pendingSyncTime: disk, loopStallTime: loop)
        liveness.heartbeat(heartbeat, now: Timeline.instant(now), into: &verdicts)
    }

    /// Advances the clock. Every 25 ms, the nodes in `heartbeatsFrom` send a heartbeat and the detector ticks.
    mutating func advanceTime(_ milliseconds: UInt64, heartbeatsFrom: [NodeID] = []) {
        let end = now + milliseconds
        while now < end {
            now = min(now + 25, end)
            for node in heartbeatsFrom { receiveHeartbeat(node) }
            liveness.tick(now: Timeline.instant(now), into: &verdicts)
        }
    }

    mutating func reset(_ incarnation: UInt32 = 1) {
        liveness.linkReset(
            Timeline.one, Incarnation(incarnation), now: Timeline.instant(now), into: &verdicts)
    }

    /// The verdicts since the last call.
    mutating func newVerdicts() -> [LivenessVerdict] {
        defer { verdicts.removeAll() }
        return verdicts
    }
}

@Suite struct LivenessTests {
    private let one = Timeline.one
    private let two = Timeline.two
    private let first = Incarnation(1)

    @Test func nodeWithHeartbeatsIsReportedUpOnce() {
        var timeline = Timeline()
        #expect(timeline.liveness.status(of: one) == .unknown)
        timeline.receiveHeartbeat()
        #expect(timeline.newVerdicts() == [.up(one, first)])
        timeline.advanceTime(60_000, heartbeatsFrom: [one, two])
        #expect(timeline.newVerdicts() == [.up(two, first)])
        #expect(timeline.liveness.status(of: one) == .up(first))
    }

    @Test func nodeWithoutHeartbeatsIsSuspectedOnce() {
        var timeline = Timeline()
        timeline.advanceTime(299)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.advanceTime(1)
        #expect(timeline.newVerdicts() == [.suspected(one, .neverHeard), .suspected(two, .neverHeard)])
        timeline.advanceTime(5_000)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.receiveHeartbeat(two)
        #expect(timeline.newVerdicts() == [.up(two, first)])
    }

    @Test func nodeIsSuspectedAfter300MillisecondsOfSilence() {
        var timeline = Timeline()
        timeline.advanceTime(2_000, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.advanceTime(275, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts().isEmpty)
        #expect(timeline.liveness.nextDeadline(now: Timeline.instant(timeline.now)) == Timeline.instant(3_300))
        timeline.advanceTime(25, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(300)))])
        timeline.advanceTime(5_000, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.receiveHeartbeat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
    }

    @Test func linkResetCausesImmediateSuspicion() {
        var timeline = Timeline()
        timeline.advanceTime(500, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.reset()
        #expect(timeline.newVerdicts() == [.suspected(one, .linkReset)])
        // The process's other connections end too, and heartbeats that it sent earlier are still read.
        timeline.reset()
        timeline.receiveHeartbeat()
        timeline.receiveHeartbeat()
        timeline.receiveHeartbeat()
        #expect(timeline.newVerdicts().isEmpty)
        timeline.advanceTime(5_000, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts().isEmpty)
        #expect(timeline.liveness.status(of: one) == .suspected(.linkReset))
    }

    @Test func liveNodeIsUpAgainTwoIntervalsAfterLinkReset() {
        var timeline = Timeline()
        timeline.advanceTime(500, heartbeatsFrom: [one, two])
        timeline.reset()
        _ = timeline.newVerdicts()
        timeline.advanceTime(25, heartbeatsFrom: [one, two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.advanceTime(25, heartbeatsFrom: [one, two])
        #expect(timeline.newVerdicts() == [.up(one, first)])
    }

    @Test func restartIsDetectedByIncarnation() {
        var timeline = Timeline()
        timeline.advanceTime(500, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.now += 10
        timeline.receiveHeartbeat(one, incarnation: 2)
        #expect(timeline.newVerdicts() == [.suspected(one, .newIncarnation(Incarnation(2))), .up(one, Incarnation(2))])
        // Heartbeats, link resets and farewells of the old incarnation are ignored.
        timeline.receiveHeartbeat(one, incarnation: 1)
        timeline.reset(1)
        timeline.liveness.stopping(one, first, now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts().isEmpty)
        #expect(timeline.liveness.status(of: one) == .up(Incarnation(2)))
        timeline.reset(2)
        #expect(timeline.newVerdicts() == [.suspected(one, .linkReset)])
        // The node is already suspected, so its restart yields one verdict without waiting for a second heartbeat.
        timeline.liveness.connected(
            one, Incarnation(3), now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.up(one, Incarnation(3))])
    }

    @Test func nodeIsSuspectedWhileItReportsStall() {
        var timeline = Timeline()
        timeline.receiveHeartbeat()
        _ = timeline.newVerdicts()
        timeline.receiveHeartbeat(disk: .milliseconds(999))
        #expect(timeline.newVerdicts().isEmpty)
        timeline.receiveHeartbeat(disk: .milliseconds(1_000))
        #expect(timeline.newVerdicts() == [.suspected(one, .diskStall(.seconds(1)))])
        timeline.receiveHeartbeat(disk: .milliseconds(1_500))
        #expect(timeline.newVerdicts().isEmpty)
        timeline.receiveHeartbeat()
        #expect(timeline.newVerdicts() == [.up(one, first)])
        timeline.receiveHeartbeat(loop: .milliseconds(1_200))
        #expect(timeline.newVerdicts() == [.suspected(one, .loopStall(.milliseconds(1_200)))])
        // A link reset is reported even if the node is already suspected for a stall.
        timeline.reset()
        timeline.receiveHeartbeat()
        #expect(timeline.newVerdicts() == [.suspected(one, .linkReset)])
    }

    @Test func farewellIsFinalForItsIncarnation() {
        var timeline = Timeline()
        timeline.advanceTime(100, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.liveness.stopping(one, first, now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.suspected(one, .stopping)])
        timeline.reset()
        timeline.advanceTime(500, heartbeatsFrom: [one, two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.receiveHeartbeat(one, incarnation: 2)
        #expect(timeline.newVerdicts() == [.up(one, Incarnation(2))])
    }

    @Test func detectorStallIsReportedAndCausesNoSuspicion() {
        var timeline = Timeline()
        timeline.advanceTime(1_000, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.now += 5_000
        timeline.liveness.tick(now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.stalled(.seconds(5))])
        timeline.advanceTime(275)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.advanceTime(25)
        #expect(timeline.newVerdicts().count == 2)
        // The stall is also detected if a heartbeat arrives before the next tick.
        timeline.receiveHeartbeat(one)
        timeline.receiveHeartbeat(two)
        _ = timeline.newVerdicts()
        timeline.now += 400
        timeline.receiveHeartbeat(one)
        #expect(timeline.newVerdicts() == [.stalled(.milliseconds(400))])
        // A short stall restarts the silence timer without a verdict.
        timeline.advanceTime(200, heartbeatsFrom: [one])
        timeline.now += 76
        timeline.liveness.tick(now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        timeline.advanceTime(275, heartbeatsFrom: [one])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.advanceTime(25, heartbeatsFrom: [one])
        #expect(timeline.newVerdicts() == [.suspected(two, .silence(.milliseconds(300)))])
    }

    @Test func thresholdAdaptsToLateHeartbeats() {
        var timeline = Timeline()
        timeline.advanceTime(1_000, heartbeatsFrom: [one, two])
        func threshold() -> Interval { timeline.liveness.threshold(of: one, now: Timeline.instant(timeline.now)) }
        #expect(threshold() == .milliseconds(300))
        timeline.advanceTime(250, heartbeatsFrom: [two])
        timeline.receiveHeartbeat(one)
        #expect(threshold() == .milliseconds(375))
        timeline.advanceTime(361, heartbeatsFrom: [one, two])
        // A false alarm: it was only late.
        timeline.advanceTime(400, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts().last == .suspected(one, .silence(.milliseconds(375))))
        timeline.receiveHeartbeat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(threshold() == .microseconds(562_500))
        for _ in 0..<2 {
            timeline.advanceTime(900, heartbeatsFrom: [two])
            timeline.receiveHeartbeat(one)
        }
        #expect(threshold() == .seconds(1))
        timeline.advanceTime(75_000, heartbeatsFrom: [one, two])
        #expect(threshold() == .milliseconds(300))
        // A real outage does not raise the threshold.
        timeline.advanceTime(3_000, heartbeatsFrom: [two])
        timeline.receiveHeartbeat(one)
        #expect(threshold() == .milliseconds(300))
    }

    @Test func onePauseBarelyDelaysDetectionOfTheNext() {
        var timeline = Timeline()
        timeline.advanceTime(1_000, heartbeatsFrom: [one, two])
        timeline.advanceTime(950, heartbeatsFrom: [two])
        timeline.advanceTime(5_000, heartbeatsFrom: [one, two])
        _ = timeline.newVerdicts()
        timeline.advanceTime(500, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(450)))])
    }

    @Test func lateHeartbeatsAfterOutageDoNotRaiseThreshold() {
        var timeline = Timeline()
        func threshold() -> Interval { timeline.liveness.threshold(of: one, now: Timeline.instant(timeline.now)) }
        timeline.advanceTime(1_000, heartbeatsFrom: [one, two])
        timeline.advanceTime(1_400, heartbeatsFrom: [two])
        // TCP retransmits on the old connection. Silence follows until a new connection is open.
        timeline.receiveHeartbeat(one)
        #expect(timeline.newVerdicts().last == .up(one, first))
        timeline.advanceTime(250, heartbeatsFrom: [two])
        timeline.receiveHeartbeat(one)
        timeline.advanceTime(650, heartbeatsFrom: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(300)))])
        timeline.receiveHeartbeat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(threshold() == .milliseconds(300))
        // Two seconds after the outage, late heartbeats raise the threshold again.
        timeline.advanceTime(1_200, heartbeatsFrom: [one, two])
        timeline.advanceTime(250, heartbeatsFrom: [two])
        timeline.receiveHeartbeat(one)
        #expect(threshold() == .milliseconds(375))
        timeline.advanceTime(350, heartbeatsFrom: [one, two])
        timeline.advanceTime(400, heartbeatsFrom: [two])
        timeline.receiveHeartbeat(one)
        #expect(threshold() == .microseconds(562_500))
    }

    @Test func duplicateAndReorderedHeartbeatsAreIgnored() {
        var timeline = Timeline()
        let instant = Timeline.instant(1_000)
        func heartbeat(_ sequence: UInt64, disk: Interval) -> Heartbeat {
            Heartbeat(node: one, incarnation: first, sequence: sequence, sentAt: instant, pendingSyncTime: disk)
        }
        timeline.liveness.heartbeat(heartbeat(5, disk: .zero), now: instant, into: &timeline.verdicts)
        timeline.liveness.heartbeat(heartbeat(5, disk: .seconds(9)), now: instant, into: &timeline.verdicts)
        timeline.liveness.heartbeat(heartbeat(4, disk: .seconds(9)), now: instant, into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(timeline.liveness.report(of: one)?.sequence == 5)
    }

    @Test func onlyRegisteredNodesAreTracked() {
        var timeline = Timeline()
        let three = NodeID(3)
        timeline.liveness.heartbeat(
            Heartbeat(node: three, incarnation: first, sequence: 1, sentAt: .zero), now: Timeline.instant(1_000),
            into: &timeline.verdicts)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.liveness.add(three, now: Timeline.instant(1_000))
        timeline.liveness.add(three, now: Timeline.instant(1_000))
        timeline.liveness.remove(two)
        #expect(timeline.liveness.nodes == [one, three])
        timeline.advanceTime(300)
        #expect(timeline.newVerdicts() == [.suspected(one, .neverHeard), .suspected(three, .neverHeard)])
    }

    @Test(arguments: 0..<40)
    func randomTimelinesCauseNoFalseSuspicion(seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        var timeline = Timeline()
        var isUp: [NodeID: Bool] = [:]
        var lastBeat: UInt64 = timeline.now
        var incarnation: UInt32 = 1
        for _ in 0..<2_000 {
            switch random.next(below: 40) {
            case 0: timeline.reset(incarnation)
            case 1:
                incarnation += 1
                timeline.receiveHeartbeat(one, incarnation: incarnation)
                lastBeat = timeline.now
            case 2: timeline.now += random.next(below: 600)
            case 3: timeline.advanceTime(random.next(below: 600))
            default:
                timeline.receiveHeartbeat(one, incarnation: incarnation)
                lastBeat = timeline.now
                timeline.advanceTime(random.next(below: 30))
            }
            for verdict in timeline.newVerdicts() {
                switch verdict {
                case .up(let node, _):
                    #expect(isUp[node] != true)
                    isUp[node] = true
                case .suspected(let node, let reason):
                    #expect(isUp[node] != false || reason.indicatesExit)
                    isUp[node] = false
                    if node == one, case .silence(let silence) = reason {
                        #expect(silence >= .milliseconds(300))
                        #expect(timeline.now - lastBeat >= 300)
                    }
                case .late: Issue.record("a peer that announces no interval is late")
                case .stalled(let away): #expect(away >= .milliseconds(300))
                }
            }
        }
        #expect(isUp[one] != nil)
    }
}
