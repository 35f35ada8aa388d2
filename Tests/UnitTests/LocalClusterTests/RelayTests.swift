import LocalCluster
import Primitives
import Testing

@Suite struct RelayTests {
    private func at(_ milliseconds: UInt64) -> Instant { Instant.zero + .milliseconds(milliseconds) }

    @Test func delayLineKeepsOrderAndReleasesNothingEarly() {
        var line = DelayLine()
        line.append(.bytes([1, 2, 3]), due: at(20))
        line.append(.bytes([4]), due: at(10))
        line.append(.end, due: at(5))
        line.append(.bytes([5]), due: at(0))
        #expect(line.first(at: at(19)) == nil && line.nextDue == at(20))
        var items: [DelayLine.Item] = []
        while let item = line.first(at: at(20)) {
            items.append(item)
            line.removeFirst()
        }
        #expect(items == [.bytes([1, 2, 3]), .bytes([4]), .end] && line.isFinished)
    }

    @Test func fullDelayLineRefusesInputUntilItDrains() {
        var line = DelayLine()
        var count = 0
        while line.acceptsInput {
            line.append(.bytes([0]), due: .zero)
            count += 1
        }
        #expect(count < DelayLine.capacity / 32)
        line.removeFirst()
        #expect(line.acceptsInput)
    }

    @Test func conditionsForOneDirectionAreCombined() {
        let (out, back) = (Direction(from: 1, to: 2), Direction(from: 2, to: 1))
        let slowNetwork = NetworkCondition(delay: 10, jitter: 2, loss: 0.5)
        let text = slowNetwork.line(for: out) + "1 2 open -1 0 0\n1 2 open 1 0 7\nx\n" + slowNetwork.line(for: out)
        let conditions = NetworkCondition.parse(text + NetworkCondition.cut.line(for: back))
        #expect(conditions == [out: NetworkCondition(delay: 20, jitter: 4, loss: 0.75), back: .cut])
    }

    @Test func jitterStaysWithinItsBoundsAndIsNeverNegative() throws {
        var random = SeededRandom(seed: 1)
        let delays = (0..<2_000).map { _ in NetworkCondition(delay: 10, jitter: 4).drawDelay(using: &random) }
        #expect((.milliseconds(6) ..< .milliseconds(7)).contains(try #require(delays.min())))
        #expect((.milliseconds(13) ... .milliseconds(14)).contains(try #require(delays.max())))
        let clipped = (0..<100).map { _ in NetworkCondition(delay: 1, jitter: 50).drawDelay(using: &random) }
        #expect(clipped.contains(.zero) && clipped.allSatisfy { $0 <= .milliseconds(51) })
    }

    @Test func packetLossIsModelledAsExponentialBackoff() {
        var random = SeededRandom(seed: 2)
        let delays = (0..<10_000).map { _ in NetworkCondition(loss: 0.1).drawDelay(using: &random) }
        #expect((800...1_000).contains(delays.count { $0 == .milliseconds(200) }))
        #expect((60...120).contains(delays.count { $0 == .milliseconds(600) }))
    }

    @Test func nodesAboveSevenShareNoPort() {
        var taken: Set<[Int]> = []
        for node in Cluster.sizes {
            for ports in [0, 100, 160, 200, 300, 400].map({ Ports(offset: $0) }) {
                for service in Ports.Service.allCases {
                    let isNew = taken.insert([service.host(of: node), ports[service, node]]).inserted
                    #expect(isNew || node <= 7)
                }
            }
        }
    }

    @Test func portOffsetNeverExceedsTheMaximumPort() {
        #expect(Ports(offset: 3_900)[.stomp, 3] == 65_515)
        #expect(Ports(offset: 30_000)[.stomp, 1] == 61_613)
    }
}
