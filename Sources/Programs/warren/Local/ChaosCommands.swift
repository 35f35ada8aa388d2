import ArgumentParser
import Glibc
import LocalCluster
import ManagementClient
import ManagementFormat
import Primitives

struct ChaosCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "chaos", abstract: "Injects faults into the local cluster, and heals them.",
        discussion: """
            Only slow-disk, fill-disk and cut-power need root. 'warren local up' starts the cluster, and 'warren \
            measure' shows what each fault costs its clients.
            """,
        subcommands: faults + [
            Heal.self, Mark.self, ChaosRunCommand.self, PrepareFaultCommand.self, HoldFaultCommand.self,
        ])

    static let faults: [any ParsableCommand.Type] = [
        KillLeader.self, KillNode.self, KillZone.self, StopNode.self, PauseNode.self, PartitionCommand.self,
        DelayCommand.self, SlowDiskCommand.self, FillDiskCommand.self, CutPowerCommand.self, CorruptCommand.self,
        ResetCommand.self, LoseConfirmsCommand.self, LoseAcksCommand.self, SilenceCommand.self, BlockCommand.self,
        LatencyCommand.self, BandwidthCommand.self,
    ]

    struct KillLeader: LocalSubcommand {
        static let configuration = CommandConfiguration(abstract: "Kills the node that leads a queue with SIGKILL.")

        @Argument(help: "The queue's name; an alternative to --queue.")
        var name: String?

        @OptionGroup var roles: RoleOptions

        func run(on cluster: Cluster) async throws {
            let node =
                if let name { try await cluster.leader(of: name, vhost: roles.vhost) } else {
                    try await roles.target("leader", in: cluster).node
                }
            let id = try node.requireProcessID()
            let totalsBefore = LocalLoad(cluster).totalsBeforeFault
            cluster.announce(.fault, "kill-leader (node \(node.number))", node: node.number)
            try node.kill(isFault: true)
            let queue = (name ?? roles.queue).map { "queue '\($0)'" } ?? "the measured queue"
            Output.say(
                "Killed node \(node.number) (pid \(id)), the leader of \(queue). "
                    + "\(Invocation.chaos("heal")) restarts it.")
            LocalLoad(cluster).reportRecovery(since: totalsBefore)
        }
    }

    /// The node that a fault takes down, and for how long.
    struct Downtime: ParsableArguments {
        @Argument(help: "\(RoleOptions.nodeHelp), or 'random'.")
        var node: String

        @OptionGroup var roles: RoleOptions

        @Option(
            name: .customLong("for"),
            help: "Start the node again after this many seconds. A unit may follow, as in 500ms.")
        var seconds: Seconds?

        /// - Parameter end: takes the node down, and returns a verb for that.
        func inject(_ name: String, in cluster: Cluster, _ end: (FaultTarget) throws -> String) async throws {
            let randomTarget = cluster.members.filter(\.isRunning).randomElement().map {
                FaultTarget(node: $0, role: nil)
            }
            guard let target = node == "random" ? randomTarget : try await roles.target(node, in: cluster) else {
                throw LocalFailure.failed("no node is running")
            }
            let node = target.node
            guard let id = node.processID else { return Output.say("Node \(node.number) is already down.") }
            let totalsBefore = LocalLoad(cluster).totalsBeforeFault
            guard let seconds else {
                Output.say(
                    "\(try end(target)) node \(node.number) (pid \(id)). \(Invocation.chaos("heal")) restarts it.")
                LocalLoad(cluster).reportRecovery(since: totalsBefore)
                return
            }
            try LastingFault.hold(name, in: cluster) { _ in
                Output.say("\(try end(target)) node \(node.number) (pid \(id)) for \(seconds) s.")
                try Interruption.wait(seconds.interval)
            } cleanUp: { _ in
                try node.launch()
            }
            Output.say("Restarted node \(node.number); \(try await node.waitUntilReady() ?? "it is ready").")
            LocalLoad(cluster).reportRecovery(since: totalsBefore)
        }
    }

    struct KillNode: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Kills a node with SIGKILL. It stays down for a time, or until you heal it.")

        @OptionGroup var downtime: Downtime

        func run(on cluster: Cluster) async throws {
            try await downtime.inject("kill-node", in: cluster) {
                cluster.announce(.fault, "kill-node \($0.label)", node: $0.node.number)
                try $0.node.kill(isFault: true)
                return "Killed"
            }
        }
    }

    struct StopNode: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Stops a node gracefully. It stays down for a time, or until you heal it.")

        @OptionGroup var downtime: Downtime

        func run(on cluster: Cluster) async throws {
            try await downtime.inject("stop-node", in: cluster) {
                try $0.node.stop(isFault: true, announcing: "stop-node \($0.label)")
                return "Stopped"
            }
        }
    }

    struct KillZone: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Kills all nodes of a zone with SIGKILL.",
            discussion: "'warren local up --zones' assigns the zones.")

        @Argument(help: "The zone's name or number, such as zone-2 or 2, or 'leader' or 'follower' for that node's.")
        var zone: String

        @OptionGroup var roles: RoleOptions

        func run(on cluster: Cluster) async throws {
            var name = zone
            if RoleOptions.isRole(name), !cluster.zones.contains(where: { $0.name == name }) {
                name = try await roles.target(name, in: cluster).node.zone ?? name
            }
            let zone = try cluster.zone(named: name)
            let runningNodes = zone.nodes.filter(\.isRunning).map { "\($0.number)" }
            guard !runningNodes.isEmpty else { return Output.say("All nodes of \(zone.name) are already down.") }
            let totalsBefore = LocalLoad(cluster).totalsBeforeFault
            cluster.announce(.fault, "kill-zone \(zone.name)")
            try zone.prepareKill()()
            Output.say(
                "Killed \(zone.name) (\(runningNodes.count == 1 ? "node" : "nodes") "
                    + "\(runningNodes.joined(separator: ", "))). \(Invocation.chaos("heal")) restarts it.")
            LocalLoad(cluster).reportRecovery(since: totalsBefore)
        }
    }

    struct PauseNode: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Suspends a node with SIGSTOP, and resumes it after a time or on Ctrl-C.",
            discussion: "The node's connections stay open, but it does not respond.")

        @Argument(help: "\(RoleOptions.nodeHelp).")
        var node: String

        @OptionGroup var roles: RoleOptions

        @Option(name: .customLong("for"), help: "How many seconds the pause lasts. A unit may follow, as in 500ms.")
        var seconds: Seconds

        func run(on cluster: Cluster) async throws {
            let target = try await roles.target(node, in: cluster)
            let node = target.node
            let id = try node.requireProcessID()
            try LastingFault.hold("pause-node", on: target.label, in: cluster) { _ in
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

    struct Mark: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Names what is about to happen, for a running 'warren measure'.",
            discussion: """
                Use it before a fault that Warren's commands do not inject, such as 'kubectl delete pod'. An outage \
                that begins within a minute, and before the next mark or fault, gets this text as its cause.
                """)

        @Argument(help: "The name, of at most \(Announcement.textLimit) characters.")
        var text: [String]

        private var name: String { URI.hidingPasswords(in: text.joined(separator: " ")).printable }

        func validate() throws {
            guard name.contains(where: { !$0.isWhitespace }), name.unicodeScalars.count <= Announcement.textLimit else {
                throw ValidationError("the text must have from 1 to \(Announcement.textLimit) characters")
            }
        }

        func run(on cluster: Cluster) async throws {
            // This is only a warning, so that a script also works without a measurement.
            if !cluster.announce(.mark, name) { Output.warn("no measurement is running; not marked: \(name)") }
        }
    }

    struct Heal: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Ends all faults, and restarts the nodes that faults took down or that crashed.",
            discussion: """
                It also cleans up after a fault command that was itself killed. A node that 'warren local' has \
                stopped stays down, and so does a cluster that you have shut down completely.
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
