package import ArgumentParser

package struct ScenarioName: ExpressibleByArgument, Sendable {
    /// The names for help and shell completion. `SimulationTests` checks them against the simulator's scenarios.
    package static let allValueStrings = [
        "mass-restart", "mass-pause", "dropped-connection", "short-faults", "misplaced-leader", "deposed-leader",
        "damaged-leader",
        "interrupted-transfer", "survivor-in-transfer", "survivor-ahead-of-metadata", "uncommitted-promotion",
        "unreadable-segment", "trimmed-stream", "shared-log", "stalled-replica", "mqtt-cut-link", "mqtt-isolated-node",
        "mqtt-slow-commit", "mqtt-abandoned", "mqtt-full-queue",
        "lost-zone", "lost-node", "growth", "forgotten-candidacy", "bounded-waits", "slow-syncs",
        "slow-followers", "lone-worker", "cut-off-member", "closed-channels", "large-transaction",
        "blocked-letters", "kept-letters", "moved-letters",
        "delayed-targets", "held-cycle", "held-backlog", "clocks-set-back",
        "follower-keys", "silent-subscribers", "abandoned-commit",
        "stalled-publisher", "several-cuts", "waiting-node",
        "durable-auto-delete", "returning-subscribers", "alternate-exchanges", "repeated-declarations", "reboots",
        "restored-disk", "restored-minority", "former-voter", "held-jobs", "fast-failovers", "damaged-tail",
    ]

    package static var defaultCompletionKind: CompletionKind { .list(allValueStrings) }

    package let text: String

    package init?(argument: String) {
        guard ScenarioName.allValueStrings.contains(argument) else { return nil }
        text = argument
    }
}
