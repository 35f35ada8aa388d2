package import AMQPClient

/// The addresses and processes of one broker in a comparison.
package struct ComparedBroker: Sendable {
    package let addresses: [ClientSettings]
    package let stompAddresses: [ClientSettings]
    package let streamAddresses: [ClientSettings]
    package let mqttAddresses: [ClientSettings]
    package let processes: [Int32]

    /// Without processes, CPU and memory are not reported.
    package init(
        addresses: [ClientSettings], stompAddresses: [ClientSettings] = [], streamAddresses: [ClientSettings] = [],
        mqttAddresses: [ClientSettings] = [], processes: [Int32] = []
    ) {
        self.mqttAddresses = mqttAddresses
        self.streamAddresses = streamAddresses
        self.stompAddresses = stompAddresses
        self.addresses = addresses
        self.processes = processes
    }
}

/// Runs loads repeatedly against one broker, or alternates between two so that background noise affects both.
package struct LoadComparison: Sendable {
    private let brokers: [ComparedBroker]
    private let scenarios: [LoadScenario]
    private let runs: Int
    private let seconds: Double?

    /// - Parameters:
    ///   - other: the broker to compare with, which is the denominator of the ratios.
    ///   - seconds: how long each load is measured; nil leaves it to the scenario.
    /// - Throws: as `LoadOptions.validate`.
    package init(
        _ broker: ComparedBroker, with other: ComparedBroker? = nil, scenarios: [LoadScenario], runs: Int,
        seconds: Double? = nil
    ) throws(BenchError) {
        guard (1...100).contains(runs) else { throw .invalidOption("--runs must be between 1 and 100") }
        brokers = [broker] + (other.map { [$0] } ?? [])
        self.scenarios = scenarios
        self.runs = runs
        self.seconds = seconds
        for broker in brokers { for scenario in scenarios { try options(scenario, broker).validate() } }
    }

    private func options(_ scenario: LoadScenario, _ broker: ComparedBroker) -> LoadOptions {
        var options = scenario.options(for: broker)
        if let seconds { options.seconds = seconds }
        return options
    }

    package var runCount: Int { scenarios.count * runs * brokers.count }

    /// - Parameter progress: is called after each run.
    /// - Throws: as `LoadBench.run`.
    package func run(progress: @Sendable (LoadReport) -> Void) async throws -> ComparisonReport {
        var rows: [ComparisonRow] = []
        for scenario in scenarios {
            var reports = brokers.map { _ in [LoadReport]() }
            for _ in 0..<runs {
                for (position, broker) in brokers.enumerated() {
                    let report = try await LoadBench(options: options(scenario, broker)).run()
                    progress(report)
                    reports[position].append(report)
                }
            }
            rows.append(ComparisonRow(scenario: scenario, reports: reports))
        }
        return ComparisonReport(rows: rows)
    }
}
