import Primitives
import Simulation
import SimulatorArguments
import TestSeeds
import Testing

@Suite struct SimulationTests {
    /// Runs seeds until they have reached all coverage points. A sampled test run only requires the first seed to pass.
    private func expectToReach(
        _ points: [CoveragePoint], with seeds: some Sequence<UInt64>, _ options: (UInt64) -> SimulationOptions
    ) {
        var coverage = Coverage()
        for seed in seeds {
            let result = Simulation(options(seed)).run()
            #expect(result.failure == nil)
            coverage.add(result.coverage)
            if TestSeeds.isSampled || points.allSatisfy({ coverage[$0] > 0 }) { return }
        }
        Issue.record("the seeds have not reached \(points.filter { coverage[$0] == 0 })")
    }

    @Test(arguments: TestSeeds.sample(1...6))
    func aSeedPassesAndIsDeterministic(seed: UInt64) {
        let options = SimulationOptions(seed: seed, duration: .seconds(5))
        let first = Simulation(options).run()
        #expect(first.failure == nil)
        #expect(Simulation(options).run().hash == first.hash)
    }

    @Test func aSeedWithZonesPassesAndIsDeterministic() {
        let options = SimulationOptions(seed: 5, duration: .seconds(3), nodes: 6...6, zones: 3)
        let first = Simulation(options).run()
        #expect(first.failure == nil && first.nodes == 6)
        #expect(Simulation(options).run().hash == first.hash)
    }

    @Test func theCommandLineTakesThreeToThirtyOneNodes() {
        #expect(NodeRange(argument: "31")?.range == 31...31)
        #expect(NodeRange(argument: "5..9")?.description == "5..9")
        for text in ["2", "32", "9..5", "3..18446744073709551615", ""] {
            #expect(NodeRange(argument: text)?.range == nil)
        }
    }

    @Test func differentSeedsHaveDifferentHashes() {
        let first = Simulation(SimulationOptions(seed: 1, duration: .seconds(2))).run()
        let second = Simulation(SimulationOptions(seed: 2, duration: .seconds(2))).run()
        #expect(first.hash != second.hash)
    }

    @Test func seedsInstallSnapshotsRetireSegmentsAndRepairEntries() {
        var snapshots: UInt64 = 0
        var installed: UInt64 = 0
        var retired: UInt64 = 0
        var repairs: UInt64 = 0
        var confirmed: UInt64 = 0
        for seed in 1...60 as ClosedRange<UInt64> {
            let result = Simulation(SimulationOptions(seed: seed, duration: .seconds(10))).run()
            #expect(result.failure == nil)
            snapshots += result.snapshotsTaken
            installed += result.snapshotsInstalled
            retired += result.segmentsRetired
            repairs += result.repairs
            confirmed += UInt64(result.confirmed)
            if TestSeeds.isSampled { return }
            if confirmed > 1_000 && snapshots > 0 && installed > 0 && retired > 0 && repairs > 0 { return }
        }
        Issue.record(
            """
            60 seeds: \(confirmed) confirmed, \(snapshots) taken, \(installed) installed, \(retired) retired, \
            \(repairs) repaired
            """)
    }

    @Test func seedsUnmountRollBackAndReplaceDisks() {
        let points: [CoveragePoint] = [
            .diskAway, .diskReturn, .olderCopy, .setAside, .staleIncarnation, .wrongNodeID, .replacedDisk,
            .dataLinkPartition, .metadataRound, .droppedConnection,
        ]
        var coverage = Coverage()
        // The first seeds are known to reach the points. The others are a fallback if the draws change.
        for seed in [1, 7, 10, 14, 16] + Array(UInt64(2)...120) {
            let simulation = Simulation(SimulationOptions(seed: seed, duration: .seconds(15)))
            // Only one seed in ten can reach the two rarest points.
            let lacksOthers = points.contains { coverage[$0] == 0 && $0 != .olderCopy && $0 != .setAside }
            guard lacksOthers || simulation.restoresOlderCopies else { continue }
            let result = simulation.run()
            #expect(result.failure == nil)
            coverage.add(result.coverage)
            if TestSeeds.isSampled || points.allSatisfy({ coverage[$0] > 0 }) { return }
        }
        Issue.record("120 seeds have not reached \(points.filter { coverage[$0] == 0 })")
    }

    @Test func stompClientsPublishConsumeAndReconnect() {
        let points: [CoveragePoint] = [.stompConfirm, .stompDelivery, .reconnection]
        expectToReach(points, with: stride(from: 4, through: 120, by: 4)) {
            SimulationOptions(seed: $0, duration: .seconds(10))
        }
    }

    @Test func streamsAreReadTrimmedTransferredAndDamaged() {
        let points: [CoveragePoint] = [
            .streamConfirm, .streamDelivery, .streamTrim, .streamTransfer, .streamDamage, .streamRemoval,
            .historyRecord, .sharedBlock, .sharedSegmentCopy,
        ]
        expectToReach(points, with: 1...30) { SimulationOptions(seed: $0, duration: .seconds(10), hasStreams: true) }
    }

    @Test func applicationsUseExchangesSpoolsAndDelays() {
        let points: [CoveragePoint] = [
            .routedMessage, .broadcastMessage, .spooledMessage, .retakenQueue, .lateBinding, .directReply,
            .deletedDeadLetter,
        ]
        expectToReach(points, with: 1...40) {
            SimulationOptions(seed: $0, duration: .seconds(15), hasApplications: true)
        }
    }

    @Test func earlierReleasesAreUpgradedUnderFaults() {
        expectToReach([.upgradedNode], with: 1...10) {
            SimulationOptions(seed: $0, duration: .seconds(5), hasMixedReleases: true)
        }
    }

    @Test func shovelsAreCutAndRepeatMessages() {
        let points: [CoveragePoint] = [.linkMessage, .linkRepeat, .linkCut, .linkStreamRecord, .linkFederated]
        expectToReach(points, with: 1...30) { SimulationOptions(seed: $0, duration: .seconds(10), hasShovels: true) }
    }

    @Test func mqttClientsLoseTheirConnectionsAndResume() {
        let points: [CoveragePoint] = [
            .mqttDelivery, .mqttResent, .mqttTakeover, .mqttWill, .mqttRetained, .mqttExpiry, .mqttResumedInTime,
            .mqttKeptUntilExpiry, .mqttRetainedReplaced,
        ]
        // Seed 10 is known to reach a takeover, which is rare.
        expectToReach(points, with: [10] + Array(1...30)) {
            SimulationOptions(seed: $0, duration: .seconds(10), hasMQTT: true)
        }
    }

    @Test func amqp10ClientsChangeTheirCreditAndUseEveryFeature() {
        let points: [CoveragePoint] = [
            .amqp10Confirm, .amqp10Delivery, .amqp10Drain, .amqp10LoweredCredit, .amqp10ClosedWindow, .amqp10Annotation,
            .amqp10Transaction,
        ]
        expectToReach(points, with: 1...30) { SimulationOptions(seed: $0, duration: .seconds(10), hasAMQP10: true) }
    }

    @Test func transactionsCommitInEveryProtocolAndFailInEveryWay() {
        let points: [CoveragePoint] = [
            .moveInOneSession, .moveAcrossSessions, .moveOverSTOMP, .moveFlaw, .moveRefusedByQueue, .moveTimeout,
        ]
        expectToReach(points, with: 1...30) {
            SimulationOptions(seed: $0, duration: .seconds(10), hasTransactions: true)
        }
    }

    @Test func workQueuesAreGroupedPausedAndUnparked() {
        let points: [CoveragePoint] = [.groupedMessage, .limitPolicy, .queuePause, .parkedGroup, .takenMessage]
        expectToReach(points, with: 1...30) { SimulationOptions(seed: $0, duration: .seconds(10), hasWorkQueues: true) }
    }

    @Test func amqp10LinksSurviveTwentyLeaderKills() {
        let options = SimulationOptions(seed: 1, duration: .seconds(1), hasAMQP10: true, leaderKills: 20)
        let result = Simulation(options).run()
        #expect(result.failure == nil)
        #expect(result.coverage[.leaderKill] == 20 && result.coverage[.amqp10Error] == 0)
        #expect(result.coverage[.amqp10Confirm] > 0 && result.coverage[.amqp10Delivery] > 0)
    }

    /// `Tests/run simulation` catches every planted bug. This test checks which failures count as catching one.
    @Test func aPlantedBugIsCaughtOnlyByItsOwnInvariant() throws {
        let failures = (1...120 as ClosedRange<UInt64>).lazy.compactMap { seed in
            Simulation(SimulationOptions(seed: seed, duration: .seconds(20), plant: .ackBeforeFsync)).run().failure
        }
        let failure = try #require(failures.first(where: PlantedBug.ackBeforeFsync.isCaught))
        #expect(failure.invariant == "durable ⊇ acknowledged")
        #expect(!PlantedBug.blindVote.isCaught(by: failure))
    }

    @Test func theCommandLineOffersEveryScenario() {
        #expect(ScenarioName.allValueStrings == Scenario.allCases.map(\.rawValue))
    }
}
