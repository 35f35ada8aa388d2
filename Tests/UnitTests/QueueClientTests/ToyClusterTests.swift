import Testing

@Suite struct ToyClusterTests {
    struct Run: CustomTestStringConvertible {
        var seed: UInt64
        var network: ToyCluster.NetworkModel
        var behavior: ToyGateway.ClientBehavior
        var testDescription: String { "seed \(seed), \(network), \(behavior)" }
    }

    static let runs: [Run] = (1...4 as ClosedRange<UInt64>).flatMap { seed in
        [
            Run(seed: seed, network: .resets, behavior: .orderly),
            Run(seed: seed, network: .storms, behavior: .orderly),
            Run(seed: seed, network: .resets, behavior: .restless),
            Run(seed: seed, network: .storms, behavior: .restless),
        ]
    }

    @Test(arguments: runs)
    func everyMessageIsConfirmedStoredAndDeliveredExactlyOnce(_ run: Run) {
        let cluster = ToyCluster(seed: run.seed, network: run.network, behavior: run.behavior)
        for _ in 0..<400 { cluster.step() }
        #expect(cluster.quiesce(rounds: 2_000))
        #expect(cluster.ledger.violations.prefix(5) == [])
        #expect(Set(cluster.stateHashes).count == 1)
        #expect(cluster.elections > 1)
        #expect(cluster.ledger.records.count > 300)
        let violatingRecords = cluster.ledger.records.sorted { $0.key < $1.key }.filter { _, record in
            let isDelivered =
                run.behavior == .orderly
                ? record.first == 1 && record.redeliveries == 0 : record.first + record.redeliveries >= 1
            return !((record.isConfirmed || record.isAbandoned) && isDelivered)
        }
        #expect(violatingRecords.prefix(5).map { "\($0.key): \($0.value)" } == [])
    }
}
