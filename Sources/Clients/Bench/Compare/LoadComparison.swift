/// Runs loads repeatedly against one broker, or alternates between two so that background noise affects both.
package struct LoadComparison: Sendable {
    /// For each scenario, its options on each broker.
    private let loads: [(scenario: LoadScenario, options: [LoadOptions])]
    private let runs: Int

    /// - Parameter brokers: the options before a scenario changes them. The second is the denominator of the ratios.
    /// - Throws: as `LoadOptions.validate`.
    package init(_ brokers: [LoadOptions], scenarios: [LoadScenario], runs: Int) throws(BenchError) {
        try require((1...100).contains(runs), "--runs must be between 1 and 100")
        (loads, self.runs) = (scenarios.map { ($0, brokers.map($0.applied)) }, runs)
        for options in loads.flatMap(\.options) { try options.validate() }
    }

    package var runCount: Int { loads.flatMap(\.options).count * runs }

    /// - Parameter progress: is called after each run.
    /// - Throws: as `LoadBench.run`.
    package func run(progress: @Sendable (LoadReport) -> Void) async throws -> ComparisonReport {
        var rows: [ComparisonRow] = []
        for (scenario, brokers) in loads {
            var reports = brokers.map { _ in [LoadReport]() }
            for _ in 0..<runs {
                for (position, options) in brokers.enumerated() {
                    let report = try await LoadBench(options: options).run()
                    progress(report)
                    reports[position].append(report)
                }
            }
            rows.append(ComparisonRow(scenario: scenario, reports: reports))
        }
        return ComparisonReport(rows: rows)
    }
}
