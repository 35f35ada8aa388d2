import Gateway
import Primitives
import Testing

@Suite struct StragglerTests {
    @Test func unconfirmedPublishesDoNotDelayLaterConfirms() {
        var ledger = ConfirmLedger()
        var waitingTags: [UInt64] = []
        var answeredTags: Set<UInt64> = []
        func drain() {
            ledger.drain { answer in
                #expect(!answer.multiple || waitingTags.allSatisfy { $0 > answer.tag })
                for tag in answer.tags { #expect(answeredTags.insert(tag).inserted && answer.isAck == (tag != 1)) }
            }
        }
        for number in 0..<20_000 {
            let tag = ledger.publish(targets: 1)
            if number % 3_000 == 0 { waitingTags.append(tag) } else { ledger.applied(tag...tag) }
            if number % 7 == 0 { drain() }
        }
        drain()
        #expect(ledger.unconfirmed == waitingTags.count && ledger.oldest == 1)
        ledger.refuse(1, .queueFull)
        while let tag = waitingTags.popLast() {
            ledger.applied(tag...tag)
            drain()
        }
        #expect(answeredTags.count == 20_000 && ledger.unconfirmed == 0 && ledger.oldest == ledger.next)
    }
}
