import Links
import Primitives
import Testing

@Suite struct IntakeTests {
    private let budget = LinkBudget(limit: 16 << 20)
    private let now = Instant.zero + .seconds(10)

    private func intakes(_ count: Int, _ control: LinkIntake.Control) -> [LinkIntake] {
        (0..<count).map { _ in
            let intake = LinkIntake(budget, maximum: 1_000)
            intake.sourceOpened(control, isEmpty: false)
            return intake
        }
    }

    private func update(_ intake: LinkIntake, _ load: LinkIntake.Load = .init(), isOpen: Bool = true) {
        intake.update(load, isOpen: isOpen, mayBorrow: true, at: now)
    }

    /// Each link receives as much as it is allowed to, and its target confirms nothing.
    @Test(arguments: [LinkIntake.Control.fixedPrefetch, .prefetch, .credit, .localCredit])
    func stalledLinksStayWithinTheBudgetAndEachGetsItsQuota(control: LinkIntake.Control) {
        let all = intakes(100, control)
        for intake in all {
            var load = LinkIntake.Load()
            update(intake)
            while intake.isReading && load.count < intake.prefetch {
                (load.count, load.bytes) = (load.count + 1, load.bytes + 10_000)
                intake.received(count: 1, bytes: 10_000, at: now)
                update(intake, load)
            }
            #expect(load.count >= 8)
        }
        #expect(budget.used <= budget.limit + 100 * 10_256)
        for intake in all { intake.close() }
        #expect(budget.used == 0)
    }

    @Test func largeMessagesTakeTurns() {
        let all = intakes(6, .fixedPrefetch)
        var woken: [Int] = []
        for (index, intake) in all.enumerated() {
            intake.onTurn = { woken.append(index) }
            update(intake, .init(partial: 5 << 20))
        }
        #expect(all.map(\.isReading) == [true, true, true, true, false, false])
        all[0].received(count: 1, bytes: 20 << 20, at: now)
        update(all[0], .init(count: 1, bytes: 20 << 20))
        #expect(woken.isEmpty)
        // The link's next message has begun to arrive, but must wait for the other links' turns.
        update(all[0], .init(partial: 5 << 20))
        all[1].close()
        #expect(woken == [4, 5] && !all[0].isReading)
    }

    @Test func aLocalSourceSendsALargeMessageOnlyDuringATurn() {
        let all = intakes(5, .localCredit)
        for intake in all { update(intake) }
        #expect(all.map(\.prefetch) == [1, 1, 1, 1, 0])
        all[0].received(count: 1, bytes: 10 << 20, at: now)
        update(all[0], .init(count: 1, bytes: 10 << 20))
        update(all[4])
        update(all[0])
        #expect(all.map(\.prefetch) == [0, 1, 1, 1, 1])
    }

    @Test func aLinkThatGetsNoTurnIsReported() {
        let (all, later) = (intakes(5, .localCredit), now + .seconds(10))
        for intake in all { update(intake) }
        #expect(!all[4].isStarved(at: now))
        #expect(all.map { $0.isStarved(at: later) } == [false, false, false, false, true])
        all[0].close()
        update(all[4])
        #expect(!all[4].isStarved(at: later))
    }

    @Test func alarmWithdrawsCreditOrPausesReading() {
        let all = [LinkIntake.Control.fixedPrefetch, .prefetch, .credit, .localCredit].flatMap { intakes(1, $0) }
        for intake in all { update(intake, isOpen: false) }
        #expect(all.map(\.isReading) == [false, false, true, true] && all.map(\.prefetch) == [1_000, 1, 0, 0])
    }
}
