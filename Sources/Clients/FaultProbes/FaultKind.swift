package import Bench
import Primitives

/// A fault that a failover trial, a storm or `chaos run` injects.
package enum FaultKind: String, CaseIterable, Sendable {
    /// SIGKILL, followed by a restart.
    case kill
    case killAll = "kill-all"
    /// SIGTERM, followed by a restart.
    case stop
    /// SIGSTOP, later SIGCONT.
    case pause
    /// A node is cut off from its peers.
    case cutNode = "cut-node"
    /// Two nodes are cut off from each other.
    case cutPair = "cut-pair"
    /// Drops a node's outgoing or incoming packets, for one peer or all.
    case cutOneWay = "cut-one-way"
    /// Each node reaches only its two neighbours.
    case ring
    case fillDisk = "fill-disk"
    /// A node's disk freezes repeatedly.
    case slowDisk = "slow-disk"
    case stallDisk = "stall-disk"
    /// Bits of a node's data are flipped while it is down.
    case corrupt
    /// A client loses its connection.
    case disconnect
    /// A power cut: a node stops responding and loses its unsynced writes.
    case power
    case powerAll = "power-all"
    /// SIGKILL for every node in a zone.
    case zone

    /// A seed shuffles this list, so any change to it changes the meaning of every seed.
    package static let ofStorms = allCases.filter { $0 != .zone }
    package static let ofTrials: [FaultKind] = [.kill, .pause, .cutNode, .stop, .stallDisk, .zone, .power]

    /// The name in `warren failover`, its reports and its commands.
    package var trialName: String { self == .cutNode ? "partition" : self == .stallDisk ? "stall" : rawValue }

    /// Whether the fault needs the node's data directory on a separate file system.
    package var needsDedicatedDisk: Bool { self == .fillDisk || self == .slowDisk || self == .stallDisk || isPowerCut }
    package var isPowerCut: Bool { self == .power || self == .powerAll }
    package var isCut: Bool { self == .cutNode || self == .cutPair || self == .cutOneWay || self == .ring }
    var isNeverCombined: Bool { self == .killAll || self == .powerAll || self == .ring || self == .corrupt }
    var endsProcess: Bool { self == .kill || self == .stop || self == .zone || self == .power }
    /// Whether a trial injects the fault by a command instead of a signal.
    var takesCommand: Bool { ![.kill, .pause, .stop].contains(self) }

    /// A trial's fault as the subordinate clause of a sentence about the queue, and what it does.
    var texts: (clause: String, explanation: String) {
        switch self {
        case .pause:
            (
                "its leader was paused",
                "The leader's process is frozen with SIGSTOP, as when a host hangs. Its connections stay open."
            )
        case .cutNode:
            (
                "its leader was partitioned",
                "All packets between the leader and the other nodes are dropped, as in a network failure."
            )
        case .stop:
            ("its leader was shut down", "The leader is shut down gracefully with SIGTERM, as in a rolling restart.")
        case .stallDisk:
            (
                "its leader's disk stalled",
                "The file system that holds the leader's data is frozen, as when a disk stops responding."
            )
        case .zone:
            (
                "its leader's zone was lost",
                "All nodes in the leader's zone are killed with SIGKILL. Their connections close at once."
            )
        case .power:
            (
                "its leader lost power",
                "The leader falls silent and loses what it had not synced, as in a power failure."
            )
        default:
            (
                "its leader was killed",
                "The leader's process is killed with SIGKILL, as in a crash. Its connections close at once."
            )
        }
    }
}

/// A comma-separated list of faults. `failover`, `storm` and `chaos run` all accept the same names and aliases.
package struct FaultList: Sendable {
    private static let aliases: [String: [FaultKind]] = [
        "kill-node": [.kill], "kill-leader": [.kill], "pause-node": [.pause], "stop-node": [.stop],
        "partition": [.cutNode, .cutPair, .cutOneWay], "stall": [.stallDisk], "cut-power": [.power],
        "power-cut": [.power], "kill-zone": [.zone],
    ]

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
    package func trialFaults() throws(BenchError) -> [FaultKind] {
        var seen: Set<FaultKind> = []
        return try resolve(among: FaultKind.ofTrials, named: FaultKind.ofTrials.map(\.trialName)).filter {
            seen.insert($0).inserted
        }
    }

    /// Returns the faults for a storm. A kind that is named twice is injected twice as often.
    ///
    /// - Parameter others: the command's other faults, for the error message.
    /// - Throws: `invalidOption`.
    package func stormKinds(among offered: [FaultKind], besides others: [String] = []) throws(BenchError) -> [FaultKind]
    {
        try resolve(among: offered, named: offered.map(\.rawValue) + ["partition"] + others)
    }

    private func resolve(among offered: [FaultKind], named offeredNames: [String]) throws(BenchError) -> [FaultKind] {
        guard !isAll else { return offered }
        let usageHint = "--faults takes 'all', or any of \(offeredNames.listed())"
        try require(!names.isEmpty, usageHint)
        var faults: [FaultKind] = []
        for name in names {
            let kinds = Self.aliases[name] ?? FaultKind(rawValue: name).map { [$0] } ?? []
            try require(!kinds.isEmpty, "unknown fault '\(name)'; \(usageHint)")
            try require(kinds.contains(where: offered.contains), "this command cannot inject '\(name)'; \(usageHint)")
            faults += kinds.filter(offered.contains)
        }
        return faults
    }
}
