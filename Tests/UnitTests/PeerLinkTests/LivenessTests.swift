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

    mutating func beat(
        _ node: NodeID = Timeline.one, incarnation: UInt32 = 1, disk: Interval = .zero, loop: Interval = .zero
    ) {
        sequences[Int(node.rawValue)] += 1
        let heartbeat = Heartbeat(
            node: node, incarnation: Incarnation(incarnation), sequence: sequences[Int(node.rawValue)],
            sentAt: Timeline.instant(now), diskAge: disk, loopAge: loop)
        liveness.heartbeat(heartbeat, now: Timeline.instant(now), into: &verdicts)
    }

    /// Advances the clock. Every 25 ms, the nodes in `beating` send a heartbeat and the detector ticks.
    mutating func pass(_ milliseconds: UInt64, beating: [NodeID] = []) {
        let end = now + milliseconds
        while now < end {
            now = min(now + 25, end)
            for node in beating { beat(node) }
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

    @Test("a node that beats is up, and stays it without further words")
    func nodeWithHeartbeatsIsReportedUpOnce() {
        var timeline = Timeline()
        #expect(timeline.liveness.status(of: one) == .unknown)
        timeline.beat()
        #expect(timeline.newVerdicts() == [.up(one, first)])
        timeline.pass(60_000, beating: [one, two])
        #expect(timeline.newVerdicts() == [.up(two, first)])
        #expect(timeline.liveness.status(of: one) == .up(first))
    }

    @Test("a node never heard is suspected once")
    func neverHeard() {
        var timeline = Timeline()
        timeline.pass(299)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.pass(1)
        #expect(timeline.newVerdicts() == [.suspected(one, .neverHeard), .suspected(two, .neverHeard)])
        timeline.pass(5_000)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.beat(two)
        #expect(timeline.newVerdicts() == [.up(two, first)])
    }

    @Test("silence of 300 ms is suspicious, and the deadline says when")
    func nodeIsSuspectedAfter300MillisecondsOfSilence() {
        var timeline = Timeline()
        timeline.pass(2_000, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.pass(275, beating: [two])
        #expect(timeline.newVerdicts().isEmpty)
        #expect(timeline.liveness.nextDeadline(now: Timeline.instant(timeline.now)) == Timeline.instant(3_300))
        timeline.pass(25, beating: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(300)))])
        timeline.pass(5_000, beating: [two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.beat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
    }

    @Test("a killed process is suspected in the call that reports its FIN")
    func linkResetCausesImmediateSuspicion() {
        var timeline = Timeline()
        timeline.pass(500, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.reset()
        #expect(timeline.newVerdicts() == [.suspected(one, .linkReset)])
        // The process's other connections end too, and heartbeats that it sent earlier are still read.
        timeline.reset()
        timeline.beat()
        timeline.beat()
        timeline.beat()
        #expect(timeline.newVerdicts().isEmpty)
        timeline.pass(5_000, beating: [two])
        #expect(timeline.newVerdicts().isEmpty)
        #expect(timeline.liveness.status(of: one) == .suspected(.linkReset))
    }

    @Test("a node whose connection was cut, and not its process, is up again after two intervals of heartbeats")
    func liveNodeIsUpAgainTwoIntervalsAfterLinkReset() {
        var timeline = Timeline()
        timeline.pass(500, beating: [one, two])
        timeline.reset()
        _ = timeline.newVerdicts()
        timeline.pass(25, beating: [one, two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.pass(25, beating: [one, two])
        #expect(timeline.newVerdicts() == [.up(one, first)])
    }

    @Test("a restarted process is recognised by its incarnation, even when nobody saw the old one end")
    func restartIsDetectedByIncarnation() {
        var timeline = Timeline()
        timeline.pass(500, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.now += 10
        timeline.beat(one, incarnation: 2)
        #expect(timeline.newVerdicts() == [.suspected(one, .newIncarnation(Incarnation(2))), .up(one, Incarnation(2))])
        // Heartbeats, link resets and farewells of the old incarnation are ignored.
        timeline.beat(one, incarnation: 1)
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

    @Test("a stalled disk or loop is suspicious as long as it is reported")
    func nodeIsSuspectedWhileItReportsStall() {
        var timeline = Timeline()
        timeline.beat()
        _ = timeline.newVerdicts()
        timeline.beat(disk: .milliseconds(999))
        #expect(timeline.newVerdicts().isEmpty)
        timeline.beat(disk: .milliseconds(1_000))
        #expect(timeline.newVerdicts() == [.suspected(one, .diskStall(.seconds(1)))])
        timeline.beat(disk: .milliseconds(1_500))
        #expect(timeline.newVerdicts().isEmpty)
        timeline.beat()
        #expect(timeline.newVerdicts() == [.up(one, first)])
        timeline.beat(loop: .milliseconds(1_200))
        #expect(timeline.newVerdicts() == [.suspected(one, .loopStall(.milliseconds(1_200)))])
        // A link reset is reported even if the node is already suspected for a stall.
        timeline.reset()
        timeline.beat()
        #expect(timeline.newVerdicts() == [.suspected(one, .linkReset)])
    }

    @Test("a farewell is final for the process that said it")
    func farewellIsFinalForItsIncarnation() {
        var timeline = Timeline()
        timeline.pass(100, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.liveness.stopping(one, first, now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.suspected(one, .stopping)])
        timeline.reset()
        timeline.pass(500, beating: [one, two])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.beat(one, incarnation: 2)
        #expect(timeline.newVerdicts() == [.up(one, Incarnation(2))])
    }

    @Test("a detector that stood still suspects nobody for it, and says that it did")
    func detectorStallIsReportedAndCausesNoSuspicion() {
        var timeline = Timeline()
        timeline.pass(1_000, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.now += 5_000
        timeline.liveness.tick(now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.stalled(.seconds(5))])
        timeline.pass(275)
        #expect(timeline.newVerdicts().isEmpty)
        timeline.pass(25)
        #expect(timeline.newVerdicts().count == 2)
        // The stall is also detected if a heartbeat arrives before the next tick.
        timeline.beat(one)
        timeline.beat(two)
        _ = timeline.newVerdicts()
        timeline.now += 400
        timeline.beat(one)
        #expect(timeline.newVerdicts() == [.stalled(.milliseconds(400))])
        // A short stall restarts the silence timer without a verdict.
        timeline.pass(200, beating: [one])
        timeline.now += 76
        timeline.liveness.tick(now: Timeline.instant(timeline.now), into: &timeline.verdicts)
        timeline.pass(275, beating: [one])
        #expect(timeline.newVerdicts().isEmpty)
        timeline.pass(25, beating: [one])
        #expect(timeline.newVerdicts() == [.suspected(two, .silence(.milliseconds(300)))])
    }

    @Test("an irregular node gets more patience, up to the maximum, and loses it again")
    func thresholdAdaptsToLateHeartbeats() {
        var timeline = Timeline()
        timeline.pass(1_000, beating: [one, two])
        func threshold() -> Interval { timeline.liveness.threshold(of: one, now: Timeline.instant(timeline.now)) }
        #expect(threshold() == .milliseconds(300))
        timeline.pass(250, beating: [two])
        timeline.beat(one)
        #expect(threshold() == .milliseconds(375))
        timeline.pass(361, beating: [one, two])
        // A false alarm: it was only late.
        timeline.pass(400, beating: [two])
        #expect(timeline.newVerdicts().last == .suspected(one, .silence(.milliseconds(375))))
        timeline.beat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(threshold() == .microseconds(562_500))
        for _ in 0..<2 {
            timeline.pass(900, beating: [two])
            timeline.beat(one)
        }
        #expect(threshold() == .seconds(1))
        timeline.pass(75_000, beating: [one, two])
        #expect(threshold() == .milliseconds(300))
        // A real outage does not raise the threshold.
        timeline.pass(3_000, beating: [two])
        timeline.beat(one)
        #expect(threshold() == .milliseconds(300))
    }

    @Test("one freeze hardly delays the detection of the next")
    func secondFreeze() {
        var timeline = Timeline()
        timeline.pass(1_000, beating: [one, two])
        timeline.pass(950, beating: [two])
        timeline.pass(5_000, beating: [one, two])
        _ = timeline.newVerdicts()
        timeline.pass(500, beating: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(450)))])
    }

    @Test("what is late when an outage ends teaches nothing about the next one")
    func lateHeartbeatsAfterOutageDoNotRaiseThreshold() {
        var timeline = Timeline()
        func threshold() -> Interval { timeline.liveness.threshold(of: one, now: Timeline.instant(timeline.now)) }
        timeline.pass(1_000, beating: [one, two])
        timeline.pass(1_400, beating: [two])
        // TCP retransmits on the old connection. Silence follows until a new connection is open.
        timeline.beat(one)
        #expect(timeline.newVerdicts().last == .up(one, first))
        timeline.pass(250, beating: [two])
        timeline.beat(one)
        timeline.pass(650, beating: [two])
        #expect(timeline.newVerdicts() == [.suspected(one, .silence(.milliseconds(300)))])
        timeline.beat(one)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(threshold() == .milliseconds(300))
        // Two seconds after the outage, late heartbeats raise the threshold again.
        timeline.pass(1_200, beating: [one, two])
        timeline.pass(250, beating: [two])
        timeline.beat(one)
        #expect(threshold() == .milliseconds(375))
        timeline.pass(350, beating: [one, two])
        timeline.pass(400, beating: [two])
        timeline.beat(one)
        #expect(threshold() == .microseconds(562_500))
    }

    @Test("repeated and reordered heartbeats say nothing")
    func duplicateAndReorderedHeartbeatsAreIgnored() {
        var timeline = Timeline()
        let instant = Timeline.instant(1_000)
        func heartbeat(_ sequence: UInt64, disk: Interval) -> Heartbeat {
            Heartbeat(node: one, incarnation: first, sequence: sequence, sentAt: instant, diskAge: disk)
        }
        timeline.liveness.heartbeat(heartbeat(5, disk: .zero), now: instant, into: &timeline.verdicts)
        timeline.liveness.heartbeat(heartbeat(5, disk: .seconds(9)), now: instant, into: &timeline.verdicts)
        timeline.liveness.heartbeat(heartbeat(4, disk: .seconds(9)), now: instant, into: &timeline.verdicts)
        #expect(timeline.newVerdicts() == [.up(one, first)])
        #expect(timeline.liveness.report(of: one)?.sequence == 5)
    }

    @Test("peers come and go; strangers count for nothing")
    func onlyRegisteredNodesAreTracked() {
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
        timeline.pass(300)
        #expect(timeline.newVerdicts() == [.suspected(one, .neverHeard), .suspected(three, .neverHeard)])
    }

    @Test("verdicts alternate, and nothing is suspected wrongly, under random timelines", arguments: 0..<40)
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
                timeline.beat(one, incarnation: incarnation)
                lastBeat = timeline.now
            case 2: timeline.now += random.next(below: 600)
            case 3: timeline.pass(random.next(below: 600))
            default:
                timeline.beat(one, incarnation: incarnation)
                lastBeat = timeline.now
                timeline.pass(random.next(below: 30))
            }
            for verdict in timeline.newVerdicts() {
                switch verdict {
                case .up(let node, _):
                    #expect(isUp[node] != true)
                    isUp[node] = true
                case .suspected(let node, let reason):
                    #expect(isUp[node] != false || reason.isEnd)
                    isUp[node] = false
                    if node == one, case .silence(let silence) = reason {
                        #expect(silence >= .milliseconds(300))
                        #expect(timeline.now - lastBeat >= 300)
                    }
                case .stalled(let away): #expect(away >= .milliseconds(300))
                }
            }
        }
        #expect(isUp[one] != nil)
    }
}
