import Primitives
import Simulation

struct SeedSummary {
    private var operations: [UInt64] = []
    private var elections: [UInt64] = []
    private var simulated = Interval.zero

    mutating func add(_ result: SimulationResult) {
        let milliseconds = max(1, result.simulated.nanoseconds / 1_000_000)
        operations.append(result.operations * 1_000 / milliseconds)
        elections.append(result.elections)
        simulated = simulated + result.simulated
    }

    private static func median(_ values: [UInt64]) -> UInt64 { values.isEmpty ? 0 : values.sorted()[values.count / 2] }

    var text: String {
        "\(operations.count) seeds, \(simulated.nanoseconds / 1_000_000_000) simulated seconds; median "
            + "\(SeedSummary.median(operations)) client operations a second and "
            + "\(SeedSummary.median(elections)) elections a seed"
    }
}
