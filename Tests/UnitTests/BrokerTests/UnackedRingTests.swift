import Gateway
import Primitives
import Testing

/// Deliveries that stay unacknowledged while many later deliveries are settled.
@Suite struct UnackedRingTests {
    @Test(arguments: [false, true]) func oldUnackedDeliveryDoesNotRetainLaterEntries(isExpired: Bool) {
        var ring = UnackedRing()
        let forgotten = ring.append(source: 0, number: 1)
        if isExpired { ring.expire(now: 10, least: 1, { _, _ in true }, { _, _ in }) }
        for number in 2...20_000 as ClosedRange<UInt64> {
            if number > 10_000 {
                _ = ring.skip()
            } else {
                _ = ring.take(tag: ring.append(source: 0, number: number), multiple: false) { _, _ in }
            }
        }
        #expect(ring.storedCount < 2_000)
        var sources: [UInt32] = []
        let isKnown = ring.take(tag: forgotten, multiple: false) { source, _ in sources.append(source) }
        #expect(isKnown && sources == [isExpired ? UnackedRing.expired : 0])
        #expect(ring.next == 20_001 && ring.count == 0)
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func oldDeliveriesBehaveLikeRecentOnes(seed: UInt64) {
        var random = SeededRandom(seed: seed)
        var ring = UnackedRing()
        // Each delivery's number is its tag.
        var open: Set<UInt64> = []
        var heldTags: Set<UInt64> = []
        func take(_ tag: UInt64, multiple: Bool, isHeld: Bool) {
            var takenTags: [UInt64] = []
            let isKnown = ring.take(tag: tag, multiple: multiple, isHeld: isHeld) { takenTags += Array($1) }
            let expected = !open.contains(tag) ? [] : multiple ? open.filter { $0 <= tag }.sorted() : [tag]
            #expect(isKnown == open.contains(tag) && takenTags == expected)
            open.subtract(expected)
            if isHeld { heldTags.formUnion(expected) }
        }
        for _ in 0..<10_000 {
            let tag = ring.append(source: 0, number: ring.next)
            open.insert(tag)
            if !random.oneIn(10) { take(tag, multiple: false, isHeld: random.oneIn(20)) }
            if random.oneIn(4) {
                take(1 + random.next(below: tag), multiple: random.oneIn(30), isHeld: random.oneIn(2))
            }
            guard random.oneIn(700) else { continue }
            if random.oneIn(2) {
                ring.restoreHeld()
                open.formUnion(heldTags)
            } else {
                ring.dropHeld()
            }
            heldTags = []
        }
        #expect(ring.count == open.count)
        var expired: [UInt64] = []
        ring.expire(now: 10, least: 1, { _, _ in true }, { expired.append($1) })
        #expect(expired == open.sorted())
    }
}
