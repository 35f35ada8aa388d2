package import Bench
import Primitives

/// A comma-separated list of faults. `failover`, `storm` and `chaos run` all accept the same names and aliases.
package struct FaultList: Sendable {
    /// The faults that a name selects: in a failover trial, and in a storm or a fault sequence.
    private struct Meaning {
        var trial: FailoverFault?
        var storm: [StormFaultKind]
    }

    /// The aliases below, and the raw value of every `StormFaultKind`.
    private static let meanings: [String: Meaning] = {
        let shared: [([String], Meaning)] = [
            (["kill", "kill-node", "kill-leader"], Meaning(trial: .kill, storm: [.kill])),
            (["pause", "pause-node"], Meaning(trial: .pause, storm: [.pause])),
            (["stop"], Meaning(trial: .stop, storm: [.stop])),
            (["partition"], Meaning(trial: .partition, storm: [.cutNode, .cutPair, .cutOneWay])),
            (["cut-node"], Meaning(trial: .partition, storm: [.cutNode])),
            (["stall", "stall-disk"], Meaning(trial: .stall, storm: [.stallDisk])),
            (["power", "cut-power", "power-cut"], Meaning(trial: .power, storm: [.power])),
            (["zone", "kill-zone"], Meaning(trial: .zone, storm: [])),
        ]
        var meanings = Dictionary(
            uniqueKeysWithValues: StormFaultKind.allCases.map { ($0.rawValue, Meaning(storm: [$0])) })
        for (names, meaning) in shared { for name in names { meanings[name] = meaning } }
        return meanings
    }()

    package let names: [String]

    package init(_ text: String) {
        names = text.lowercased().split { $0 == "," || $0.isWhitespace }.map { $0.replacing("_", with: "-") }
            .map(String.init)
    }

    /// `all` selects every fault that the command can inject.
    package var isAll: Bool { names == ["all"] }
    package var isNone: Bool { names == ["none"] }

    /// Returns the faults for failover trials, without duplicates.
    ///
    /// - Throws: `invalidOption`.
    package func trialFaults() throws(BenchError) -> [FailoverFault] {
        guard !isAll else { return FailoverFault.allCases }
        let faults = try resolve(among: FailoverFault.allCases.map(\.rawValue)) { [$0.trial].compactMap(\.self) }
        var seen: Set<FailoverFault> = []
        return faults.filter { seen.insert($0).inserted }
    }

    /// Returns the faults for a storm. A kind that is named twice is injected twice as often.
    ///
    /// - Parameter others: the command's other faults, for the error message.
    /// - Throws: `invalidOption`.
    package func stormKinds(among offered: [StormFaultKind], besides others: [String] = []) throws(BenchError)
        -> [StormFaultKind]
    {
        guard !isAll else { return offered }
        return try resolve(among: offered.map(\.rawValue) + ["partition"] + others) {
            $0.storm.filter(offered.contains)
        }
    }

    private func resolve<Fault>(among offered: [String], _ pick: (Meaning) -> [Fault]) throws(BenchError) -> [Fault] {
        let choice = "--faults takes 'all', or any of \(offered.listed())"
        guard !names.isEmpty else { throw .invalidOption(choice) }
        var faults: [Fault] = []
        for name in names {
            guard let meaning = FaultList.meanings[name] else {
                throw .invalidOption("unknown fault '\(name)'; \(choice)")
            }
            let picked = pick(meaning)
            guard !picked.isEmpty else { throw .invalidOption("this command cannot inject '\(name)'; \(choice)") }
            faults += picked
        }
        return faults
    }
}
