import Primitives
import QuorumQueue
import Testing

@Suite struct FittingTests {
    private func options(delay: UInt64? = nil, mustFit: Bool = true) -> PublishOptions {
        var options = PublishOptions()
        (options.delay, options.mustFit, options.isKept) = (delay, mustFit, true)
        return options
    }

    @Test(arguments: [nil, 1_000] as [UInt64?])
    func mustFitPublishIsRejectedInsteadOfDroppingHead(delay: UInt64?) throws {
        var queue = try LimitedQueue { $0.maxLength = 3 }
        try queue.publish("a")
        for name in ["b", "c", "d"] { try queue.publish(name, options: options(delay: delay)) }
        #expect(queue.outcomes == [.rejected(.full)])
        if delay != nil { _ = try queue.tick(late: 10) }
        #expect(queue.list(.ready) == ["a", "b", "c"])
    }

    @Test func makingReadyStopsAtTheLimit() throws {
        var queue = try LimitedQueue { $0.maxLength = 2 }
        try queue.publish("a", "b", "c", options: options(delay: 1_000, mustFit: false))
        #expect(try queue.edit(.makeReady, .delayed, "a", "b", "c", mustFit: true) == 0b11)
        #expect(queue.list(.ready) == ["a", "b"] && queue.list(.delayed) == ["c"])
    }
}
