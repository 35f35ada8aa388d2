package import Bench
import Primitives

/// A comma-separated list of faults. `failover`, `storm` and `chaos run` all accept the same names and aliases.
package struct FaultList: Sendable {
    /// The faults that a name selects: in a failover trial, and in a storm or a fault sequence.
    private struct Selection {
        var trial: FailoverFault?
        var storm: [StormFaultKind]
    }

    /// The aliases below, and the raw value of every `StormFaultKind`.
    private static let selectionsByName: [String: Selection] = {
        let aliases: [([String], Selection)] = [
            (["kill", "kill-node", "kill-leader"], Selection(trial: .kill, storm: [.kill])),
            (["pause", "pause-node"], Selection(trial: .pause, storm: [.pause])),
            (["stop"], Selection(trial: .stop, storm: [.stop])),
            (["partition"], Selection(trial: .partition, storm: [.cutNode, .cutPair, .cutOneWay])),
            (["cut-node"], Selection(trial: .partition, storm: [.cutNode])),
            (["stall", "stall-disk"], Selection(trial: .stall, storm: [.stallDisk])),
            (["power", "cut-power", "power-cut"], Selection(trial: .power, storm: [.power])),
            (["zone", "kill-zone"], Selection(trial: .zone, storm: [])),
        ]
        var selectionsByName = Dictionary(
            uniqueKeysWithValues: StormFaultKind.allCases.map { ($0.rawValue, Selection(storm: [$0])) })
        for (names, selection) in aliases { for name in names { selectionsByName[name] = selection } }
        return selectionsByName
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

    private func resolve<Fault>(among offered: [String], _ pick: (Selection) -> [Fault]) throws(BenchError) -> [Fault] {
        let usageHint = "--faults takes 'all', or any of \(offered.listed())"
        guard !names.isEmpty else { throw .invalidOption(usageHint) }
        var faults: [Fault] = []
        for name in names {
            guard let selection = FaultList.selectionsByName[name] else {
                throw .invalidOption("unknown fault '\(name)'; \(usageHint)")
            }
            let picked = pick(selection)
            guard !picked.isEmpty else { throw .invalidOption("this command cannot inject '\(name)'; \(usageHint)") }
            faults += picked
        }
        return faults
    }
}
