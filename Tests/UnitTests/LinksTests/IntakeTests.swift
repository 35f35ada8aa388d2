import Links
import Primitives
import Testing

/// Flow control of shovel and federation links, which share one memory budget. A link needs a turn, one of four
/// permits, to receive a large message.
@Suite struct IntakeTests {
    private let budget = LinkBudget(limit: 16 << 20)
    private let now = Instant.zero + .seconds(10)

    private func intakes(_ count: Int, _ control: LinkFlowControl.Control) -> [LinkFlowControl] {
        (0..<count).map { _ in
            let intake = LinkFlowControl(budget, maximum: 1_000)
            intake.sourceOpened(control, isEmpty: false)
            return intake
        }
    }

    private func update(_ intake: LinkFlowControl, _ load: LinkFlowControl.Load = .init(), isOpen: Bool = true) {
        intake.update(load, isOpen: isOpen, mayBorrow: true, at: now)
    }

    /// Each link receives as much as it is allowed to, and its target confirms nothing.
    @Test(arguments: [LinkFlowControl.Control.fixedPrefetch, .prefetch, .credit, .localCredit])
    func stalledLinksStayWithinTheBudgetAndEachGetsItsQuota(control: LinkFlowControl.Control) {
        let links = intakes(100, control)
        for intake in links {
            var load = LinkFlowControl.Load()
            update(intake)
            while intake.isReading && load.count < intake.prefetch {
                (load.count, load.bytes) = (load.count + 1, load.bytes + 10_000)
                intake.received(count: 1, bytes: 10_000, at: now)
                update(intake, load)
            }
            #expect(load.count >= 8)
        }
        #expect(budget.used <= budget.limit + 100 * 10_256)
        for intake in links { intake.close() }
        #expect(budget.used == 0)
    }

    @Test func atMostFourLinksReceiveLargeMessagesAtOnce() {
        let links = intakes(6, .fixedPrefetch)
        var resumedLinks: [Int] = []
        for (index, intake) in links.enumerated() {
            intake.onPermitGranted = { resumedLinks.append(index) }
            update(intake, .init(partial: 5 << 20))
        }
        #expect(links.map(\.isReading) == [true, true, true, true, false, false])
        links[0].received(count: 1, bytes: 20 << 20, at: now)
        update(links[0], .init(count: 1, bytes: 20 << 20))
        #expect(resumedLinks.isEmpty)
        // The link's next message has begun to arrive, but the waiting links go first.
        update(links[0], .init(partial: 5 << 20))
        links[1].close()
        #expect(resumedLinks == [4, 5] && !links[0].isReading)
    }

    @Test func localSourceGetsCreditOnlyWhileItMayReceiveALargeMessage() {
        let links = intakes(5, .localCredit)
        for intake in links { update(intake) }
        #expect(links.map(\.prefetch) == [1, 1, 1, 1, 0])
        links[0].received(count: 1, bytes: 10 << 20, at: now)
        update(links[0], .init(count: 1, bytes: 10 << 20))
        update(links[4])
        update(links[0])
        #expect(links.map(\.prefetch) == [0, 1, 1, 1, 1])
    }

    @Test func linkThatWaitsTooLongForCreditIsReportedAsStarved() {
        let (links, later) = (intakes(5, .localCredit), now + .seconds(10))
        for intake in links { update(intake) }
        #expect(!links[4].isStarved(at: now))
        #expect(links.map { $0.isStarved(at: later) } == [false, false, false, false, true])
        links[0].close()
        update(links[4])
        #expect(!links[4].isStarved(at: later))
    }

    @Test func alarmWithdrawsCreditOrPausesReading() {
        let links = [LinkFlowControl.Control.fixedPrefetch, .prefetch, .credit, .localCredit].flatMap { intakes(1, $0) }
        for intake in links { update(intake, isOpen: false) }
        #expect(links.map(\.isReading) == [false, false, true, true] && links.map(\.prefetch) == [1_000, 1, 0, 0])
    }
}
