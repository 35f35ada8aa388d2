import ArgumentParser
import Glibc
import LocalCluster

struct ChaosCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos", abstract: "Injects faults into the local cluster, and heals them.",
        discussion: "Only slow-disk, fill-disk and cut-power need root. 'warren local up' starts the cluster.",
        subcommands: [
            KillLeader.self, KillNode.self, KillZone.self, PauseNode.self, PartitionCommand.self, DelayCommand.self,
            SlowDiskCommand.self, FillDiskCommand.self, CutPowerCommand.self, CorruptCommand.self, Heal.self,
            ResetCommand.self, LoseConfirmsCommand.self, LoseAcksCommand.self, SilenceCommand.self, BlockCommand.self,
            ChaosRunCommand.self, PrepareFaultCommand.self, HoldFaultCommand.self,
        ])

    struct KillLeader: LocalSubcommand {
        static let configuration = CommandConfiguration(abstract: "Kills the node that leads a queue with SIGKILL.")

        @OptionGroup var queue: QueueCommand.Name

        func run(on cluster: Cluster) async throws {
            let node = try await cluster.leader(of: queue.name, vhost: queue.vhost)
            let id = try node.requireProcessID()
            let before = LocalLoad(cluster).totalsBeforeFault
            try node.kill(isFault: true)
            Output.say(
                "Killed node \(node.number) (pid \(id)), the leader of queue '\(queue.name)'. "
                    + "\(Invocation.chaos("heal")) restarts it.")
            LocalLoad(cluster).reportRecovery(since: before)
        }
    }

    struct KillNode: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Kills a node with SIGKILL. It stays down until you heal it.")

        @Argument(help: "The node's number, or 'random'.")
        var node: String

        func run(on cluster: Cluster) async throws {
            let chosen =
                node == "random" ? cluster.members.filter(\.isRunning).randomElement() : try cluster.member(named: node)
            guard let node = chosen else { throw LocalFailure.failed("no node is running") }
            guard let id = node.processID else { return Output.say("Node \(node.number) is already down.") }
            let before = LocalLoad(cluster).totalsBeforeFault
            try node.kill(isFault: true)
            Output.say("Killed node \(node.number) (pid \(id)). \(Invocation.chaos("heal")) restarts it.")
            LocalLoad(cluster).reportRecovery(since: before)
        }
    }

    struct KillZone: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Kills all nodes of a zone with SIGKILL.",
            discussion: "'warren local up --zones' assigns the zones.")

        @Argument(help: "The zone's name or number, such as zone-2 or 2.")
        var zone: String

        func run(on cluster: Cluster) async throws {
            let zone = try cluster.zone(named: zone)
            let running = zone.nodes.filter(\.isRunning).map { "\($0.number)" }
            guard !running.isEmpty else { return Output.say("All nodes of \(zone.name) are already down.") }
            let before = LocalLoad(cluster).totalsBeforeFault
            try zone.armKill()()
            Output.say(
                "Killed \(zone.name) (\(running.count == 1 ? "node" : "nodes") \(running.joined(separator: ", "))). "
                    + "\(Invocation.chaos("heal")) restarts it.")
            LocalLoad(cluster).reportRecovery(since: before)
        }
    }

    struct PauseNode: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Suspends a node with SIGSTOP, and resumes it after a time or on Ctrl-C.",
            discussion: "The node's connections stay open, but it does not respond.")

        @Argument(help: "The node's number.")
        var node: String

        @Option(name: .customLong("for"), help: "How many seconds the pause lasts. A unit may follow, as in 500ms.")
        var seconds: Seconds

        func run(on cluster: Cluster) async throws {
            let node = try cluster.member(named: node)
            let id = try node.requireProcessID()
            try HeldFault.hold("pause-node", in: cluster) { _ in
                try node.pause()
                Output.say("The process of node \(node.number) (pid \(id)) is paused for \(seconds) s.")
                try Interruption.wait(seconds.interval)
            } cleanUp: { _ in
                guard node.processID == id else {
                    return Output.say("The process of node \(node.number) (pid \(id)) exited while it was paused.")
                }
                try node.send(SIGCONT)
                Output.say("The pause is over; node \(node.number) (pid \(id)) goes on running.")
            }
        }
    }

    struct Heal: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Ends all faults, and restarts the nodes that were killed or have crashed.",
            discussion: """
                It also cleans up after a fault command that was itself killed. A node that you have stopped stays \
                down, and so does a cluster that you have shut down completely.
                """)

        @Flag(help: "Print nothing if there is nothing to heal.")
        var quiet = false

        @Flag(help: "Do not restart any node.")
        var noRestart = false

        func run(on cluster: Cluster) async throws {
            try await Healing(cluster).run(restarts: !noRestart, isQuiet: quiet)
        }
    }
}
