package import ArgumentParser
package import Primitives

package struct SimulatorArguments: ParsableArguments {
    package static let abstract =
        "Runs a deterministic simulation of a cluster under faults, and checks its invariants."

    package static let discussion = """
        The simulator stops at the first failure and prints the command that reproduces it. The exit code is 0 if all \
        seeds pass and 1 if one fails. With --plant, it is 0 as soon as a seed violates the invariant that the bug \
        should violate, and 1 if no seed does. With --census, it is 1 if no such seed is found from some starting \
        point.

        In a checkout, the first run builds the simulator, which takes a minute or two.
        """

    @Option(help: "The seed to run.")
    package var seed: UInt64?

    @Option(help: "A range of seeds to run, as A..B.")
    package var seeds: SeedRange?

    @Option(name: .customLong("for"), help: "How long to inject faults, in simulated time, such as 60s or 500ms.")
    package var time = VirtualTime(interval: .seconds(60))

    @Flag(help: "Run each seed twice, and fail if the two runs differ in any step.")
    package var checkDeterminism = false

    @Option(help: "Plant a known bug in the simulated cluster; see --list-bugs.")
    package var plant: BugArgument?

    @Option(help: "With --plant: count the seeds needed to catch the bug, from this many starting points.")
    package var census: Int?

    @Flag(help: "Print the last steps of a failing seed, and check that it fails in the same way again.")
    package var replay = false

    @Flag(help: "Let one node's storage lose records permanently, which also costs the node its vote.")
    package var loseRecords = false

    @Flag(help: "Add streams with retention, a queue with a history, and damage to their files.")
    package var streams = false

    @Flag(help: "Add shovels, with full targets and connections that are cut.")
    package var shovels = false

    @Flag(help: "Add MQTT clients, which lose their connections at every step.")
    package var mqtt = false

    @Flag(name: .customLong("amqp10"), help: "Let most clients speak AMQP 1.0, with changing credit and windows.")
    package var amqp10 = false

    @Flag(help: "Add clients that move messages in AMQP 1.0 and STOMP transactions, with refusals and timeouts.")
    package var transactions = false

    @Flag(help: "Give the queues message groups and delivery limits, change their policies, and pause them.")
    package var workQueues = false

    @Flag(help: "Like --work-queues, with job keys and an operator who browses, deletes and moves messages.")
    package var singleMessages = false

    @Flag(help: "Add subscribers, topic and headers routing, a delayed exchange, RPC, and blocked dead letters.")
    package var applications = false

    @Flag(help: "Start with the feature level of the previous release, and upgrade the nodes one by one.")
    package var mixedReleases = false

    @Flag(name: .customLong("operator"), help: "Add an operator who follows the runbooks, on three to seven nodes.")
    package var hasOperator = false

    @Option(help: ArgumentHelp("Kill a queue's leader this many times, and inject no other fault.", valueName: "count"))
    package var killLeader = 0

    @Option(help: ArgumentHelp("Give most nodes this many shards. By default the seed decides.", valueName: "count"))
    package var shards: Int?

    @Option(
        help: ArgumentHelp("Give most nodes this many event loops. By default the seed decides.", valueName: "count"))
    package var loops: Int?

    @Option(help: "The number of nodes, from 3 to 31, or a range A..B. Adds zone outages, growth and self-healing.")
    package var nodes: NodeRange?

    @Option(help: "The number of zones, or 0 for none. The default of --nodes is then 5..9.")
    package var zones: Int?

    @Option(help: "Run a scripted sequence of faults instead of random ones; see --list-scenarios.")
    package var scenario: ScenarioName?

    @Option(help: ArgumentHelp("Add this many queues without clients.", valueName: "count"))
    package var idleQueues: Int?

    @Option(
        help: ArgumentHelp("The time that a node needs for a peer message or log record.", valueName: "microseconds"))
    package var workCost: UInt64?

    @Flag(help: "List the scenarios.")
    package var listScenarios = false

    @Flag(help: "List the bugs that can be planted.")
    package var listBugs = false

    @Flag(help: "Print every step.")
    package var trace = false

    package init() {}

    package func validate() throws {
        if seed != nil && seeds != nil { throw ValidationError("Give --seed or --seeds, not both.") }
        if census != nil && plant == nil { throw ValidationError("--census needs --plant.") }
        if let census, !(1...1_000).contains(census) { throw ValidationError("--census must be between 1 and 1000.") }
        if !(0...1_000).contains(killLeader) { throw ValidationError("--kill-leader must be between 0 and 1000.") }
        if !(1...16).contains(shards ?? 1) { throw ValidationError("--shards must be between 1 and 16.") }
        if !(1...16).contains(loops ?? 1) { throw ValidationError("--loops must be between 1 and 16.") }
        if scenario != nil && killLeader > 0 { throw ValidationError("Give --scenario or --kill-leader, not both.") }
        if !(0...31).contains(zones ?? 0) { throw ValidationError("--zones must be between 0 and 31.") }
        if scenario != nil && (nodes != nil || zones != nil) {
            throw ValidationError("A scenario has its own nodes and zones: omit --nodes and --zones.")
        }
        if !(0...50_000).contains(idleQueues ?? 0) {
            throw ValidationError("--idle-queues must be between 0 and 50000.")
        }
        if workCost ?? 0 > 10_000 { throw ValidationError("--work-cost must be between 0 and 10000.") }
        if replay && seed == nil { throw ValidationError("Give the --seed to replay.") }
    }
}

/// A range of seeds, written as `A..B`.
package struct SeedRange: ExpressibleByArgument, Sendable {
    package let range: ClosedRange<UInt64>

    package init?(argument: String) {
        let bounds = argument.split(separator: ".", omittingEmptySubsequences: true).map { UInt64($0) }
        guard bounds.count == 2, let first = bounds[0], let last = bounds[1], first <= last else { return nil }
        range = first...last
    }
}

/// A number of nodes, or a range of such numbers that is written as `A..B`.
package struct NodeRange: ExpressibleByArgument, CustomStringConvertible, Sendable {
    package let range: ClosedRange<Int>

    package init?(argument: String) {
        guard let bounds = UInt64(argument).map({ $0...$0 }) ?? SeedRange(argument: argument)?.range,
            bounds.lowerBound >= 3, bounds.upperBound <= 31
        else { return nil }
        range = Int(bounds.lowerBound)...Int(bounds.upperBound)
    }

    package var description: String { "\(range.lowerBound)" + (range.count > 1 ? "..\(range.upperBound)" : "") }
}

/// A duration, written with the unit `ms`, `s` or `m`. Without a unit it is in seconds.
package struct VirtualTime: ExpressibleByArgument, CustomStringConvertible, Sendable {
    package let interval: Interval

    init(interval: Interval) { self.interval = interval }

    package init?(argument: String) {
        let digits = argument.prefix { $0.isNumber }
        guard let number = UInt64(digits), number > 0, number < 1_000_000 else { return nil }
        switch argument.dropFirst(digits.count) {
        case "ms": interval = .milliseconds(number)
        case "s", "": interval = .seconds(number)
        case "m": interval = .seconds(60 * number)
        default: return nil
        }
    }

    package var description: String { "\(interval.nanoseconds / 1_000_000)ms" }
}

package struct BugArgument: ExpressibleByArgument, Sendable {
    package static var allValueStrings: [String] { PlantedBug.allCases.map(\.name) }
    package static var defaultCompletionKind: CompletionKind { .list(allValueStrings) }

    package let bug: PlantedBug

    package init?(argument: String) {
        guard let bug = PlantedBug.allCases.first(where: { $0.name == argument }) else { return nil }
        self.bug = bug
    }
}
