import Primitives
import Testing
import Topology

/// A request that is sent again takes effect once.
@Suite struct RepeatedRequestTests {
    private static func id(_ counter: UInt64, incarnation: UInt32 = 5) -> TopologyRequestID {
        TopologyRequestID(node: NodeID(3), incarnation: Incarnation(incarnation), counter: counter)
    }

    private static func apply(
        _ command: TopologyCommand, _ id: TopologyRequestID, to harness: inout Harness
    ) -> TopologyApplied? {
        var writer = ByteWriter()
        TopologyRequest(id: id, command: command).encode(into: &writer)
        return harness.append(headers: writer.take()).first
    }

    private static func harness() -> Harness {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        return harness
    }

    @Test func repeatedDeletionDoesNotDeleteARecreatedObject() {
        var harness = RepeatedRequestTests.harness()
        let host = VirtualHostRecord(name: "v")
        harness.apply(.putVirtualHost(host))
        let deletion = RepeatedRequestTests.id(1)
        #expect(RepeatedRequestTests.apply(.deleteVirtualHost("v"), deletion, to: &harness)?.changes.isEmpty == false)
        harness.apply(.putVirtualHost(host))
        let repeatedResult = RepeatedRequestTests.apply(.deleteVirtualHost("v"), deletion, to: &harness)
        #expect(repeatedResult?.changes == [] && repeatedResult?.outcome == .stale)
        #expect(harness.topology.virtualHost("v") != nil)
    }

    /// A request can be lost, and resent after later requests.
    @Test func requestsMayArriveOutOfOrder() {
        var harness = RepeatedRequestTests.harness()
        for (counter, name) in [(3, "c"), (1, "a"), (2, "b")] as [(UInt64, String)] {
            let firstResult = RepeatedRequestTests.apply(
                .putVirtualHost(VirtualHostRecord(name: name)), RepeatedRequestTests.id(counter), to: &harness)
            #expect(firstResult?.changes == [.virtualHostCreated(name)])
        }
        for counter in 1...3 as ClosedRange<UInt64> {
            #expect(harness.topology.hasApplied(RepeatedRequestTests.id(counter)))
        }
        #expect(!harness.topology.hasApplied(RepeatedRequestTests.id(4)))
    }

    @Test func requestsOlderThanTheWindowCountAsApplied() {
        var harness = RepeatedRequestTests.harness()
        let newest = Topology.requestWindow + 10
        for counter in [newest, 11, 10] {
            let name = "v\(counter)"
            let firstResult = RepeatedRequestTests.apply(
                .putVirtualHost(VirtualHostRecord(name: name)), RepeatedRequestTests.id(counter), to: &harness)
            #expect(firstResult?.changes == (counter == 10 ? [] : [.virtualHostCreated(name)]))
        }
    }

    @Test func requestsFromAnOldIncarnationAreStale() {
        var harness = RepeatedRequestTests.harness()
        let host = TopologyCommand.putVirtualHost(VirtualHostRecord(name: "v"))
        #expect(
            RepeatedRequestTests.apply(host, RepeatedRequestTests.id(1, incarnation: 6), to: &harness)?.outcome == .done
        )
        let lateResult = RepeatedRequestTests.apply(
            .deleteVirtualHost("v"), RepeatedRequestTests.id(9, incarnation: 5), to: &harness)
        #expect(lateResult?.outcome == .stale && harness.topology.virtualHost("v") != nil)
    }

    @Test func snapshotPreservesAppliedRequests() throws {
        var harness = RepeatedRequestTests.harness()
        for counter in [1, 7, 4_200] as [UInt64] {
            _ = RepeatedRequestTests.apply(
                .putVirtualHost(VirtualHostRecord(name: "v\(counter)")), RepeatedRequestTests.id(counter), to: &harness)
        }
        let restored = try harness.restored()
        #expect(restored.stateHash() == harness.topology.stateHash())
        #expect(
            restored.hasApplied(RepeatedRequestTests.id(4_200)) && !restored.hasApplied(RepeatedRequestTests.id(4_199)))
    }

    /// The counter is stored in the state, so an accepted counter must be decodable from a snapshot.
    @Test(arguments: [CounterBound.received, .max])
    func validationRefusesAnOutOfRangeCounter(counter: UInt64) throws {
        var writer = ByteWriter()
        TopologyRequest(id: RepeatedRequestTests.id(counter), command: .deleteUser("u")).encode(into: &writer)
        let count = writer.take().withUnsafeBytes { try? TopologyRequest.validate($0) }
        #expect(count == (counter == .max ? nil : 1))
    }

    /// A node that learns from a snapshot that its request was applied derives the outcome from the current state.
    @Test func outcomesAreDerivedFromTheCurrentState() {
        var harness = RepeatedRequestTests.harness()
        harness.declareQueue("there")
        let answers = harness.topology.answers(to: [
            .declareQueue(.quorum("there")), .declareQueue(.quorum("gone again")), .deleteVirtualHost("never was"),
        ])
        let there = harness.topology.queue("there", vhost: "/")
        #expect(
            answers == [
                there.map { .queue($0, created: false) }, .notFound(.queue("gone again", vhost: "/")), .done,
            ])
    }
}
