import ArgumentParser
import Glibc
import LocalCluster

struct LocalCommands: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "local", abstract: "Runs a cluster on this machine, to try Warren and to test applications.",
        discussion: """
            The nodes keep their files in WARREN_CLUSTER_DIR. Its default is ~/.local/state/warren/cluster, or \
            .cluster in the checkout in which this program was built. WARREN_PORT_OFFSET is added to all ports of a \
            new cluster, and WARREN_BINARY names another server for the nodes to run.
            """,
        subcommands: [
            Up.self, Down.self, Status.self, Node.self, Leader.self, RollingRestart.self, LoadCommand.self,
            UICommand.self, Members.self, RelayCommand.self, ReapCommand.self, ShutDownDiskCommand.self, RunAs.self,
        ])

    struct Up: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Starts the nodes that are not running, and waits until all are ready.",
            discussion: """
                New nodes take the lowest free numbers. If a number belonged to a removed node, that node's old data \
                is deleted. To shrink the cluster, use 'warren cluster forget'.
                """)

        @Option(help: "Number of nodes, from 1 to 31. (default: the present number, or 3)")
        var nodes: Int?

        @Option(help: "Number of zones, which the nodes take in turn. (default: the present number, or none)")
        var zones: Int?

        @Flag(help: "Stop the existing cluster and delete its data first.")
        var fresh = false

        @Option(help: ArgumentHelp("Append the lines of this file to every node's configuration.", valueName: "file"))
        var config: String?

        @Flag(
            inversion: .prefixedNo,
            help: "Connect the nodes through the relay, so that network faults need neither root nor a restart.")
        var relay: Bool?

        @Flag(
            inversion: .prefixedNo,
            help: "Connect clients through the client relay, so that 'warren chaos' can reset, silence or block them.")
        var relayClients: Bool?

        @Option(
            help: ArgumentHelp(
                "Delay everything between two nodes by this time in each direction. Implies --relay.",
                valueName: "milliseconds"), transform: DurationArgument.wholeMilliseconds)
        var latency: UInt32?

        func validate() throws {
            guard Cluster.sizes.contains(nodes ?? 3) else {
                throw ValidationError("--nodes must be a number from 1 to 31")
            }
            guard Cluster.sizes.contains(zones ?? 1) else {
                throw ValidationError("--zones must be a number from 1 to 31")
            }
            guard latency ?? 0 <= 400 else { throw ValidationError("--latency must be from 0 to 400 milliseconds") }
            guard latency == nil || relay != false else { throw ValidationError("--latency needs the relay") }
        }

        func run(on cluster: Cluster) async throws {
            var startup = Startup()
            startup.size = nodes
            startup.zones = zones
            startup.isFresh = fresh
            startup.extraFile = config
            startup.relaysClients = relayClients
            if relay == false { startup.relay = .off }
            if relay == true || latency != nil { startup.relay = .on(latency: latency ?? 0) }
            try await startup.run(on: cluster).summary.forEach(Output.say)
            Output.say("\(Invocation.local("ui")) shows failovers in a browser.")
        }
    }

    struct Down: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Ends all faults and stops the nodes. Their data is kept for the next start.")

        @Flag(help: "Delete the cluster: its data, logs, certificate and report.")
        var delete = false

        func run(on cluster: Cluster) async throws {
            if delete {
                guard !cluster.members.isEmpty else {
                    return Output.say("There is no cluster in \(cluster.directory).")
                }
                let isDirectoryRemoved = try await Shutdown(cluster).erase()
                return Output.say(
                    "Deleted the cluster" + (isDirectoryRemoved ? "." : "; \(cluster.directory) still has other files.")
                )
            }
            let runningCount = cluster.members.count(where: \.isRunning)
            try await Shutdown(cluster).stop()
            guard Invocation.script == nil else { return }
            Output.say(
                runningCount == 0 ? "No node was running." : "Stopped the cluster. Its data is in \(cluster.directory)."
            )
        }
    }

    struct Status: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Runs 'warren status' for the nodes, and passes its options on.")

        @Argument(parsing: .allUnrecognized, help: "Options of 'warren status'.")
        var options: [String] = []

        func run(on cluster: Cluster) async throws {
            let nodes = ["--node", try cluster.requireMembers().map(\.httpURL).joined(separator: ",")]
            let status: StatusCommand
            do {
                status = try StatusCommand.parse(nodes + options)
            } catch {
                throw ValidationError(StatusCommand.message(for: error))
            }
            if Healing(cluster).hasNetworkFault {
                Output.warn("a network fault has been injected; \(Invocation.chaos("heal")) ends it")
            }
            try await status.run()
        }
    }

    struct Node: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Starts, stops or otherwise controls one node of the local cluster.",
            discussion: """
                start   Start the node and wait until it is ready.
                wait    Wait until the node is ready.
                stop    Stop the node gracefully and wait until it has exited.
                kill    Kill the node with SIGKILL.
                pause   Suspend the node with SIGSTOP.
                resume  Resume the node with SIGCONT.
                pid     Print the node's process ID.
                log     Print the node's log.

                WARREN_START_TIMEOUT sets how many seconds start and wait allow (default: 60).
                """)

        enum Action: String, ExpressibleByArgument, CaseIterable {
            case start, wait, stop, kill, pause, resume, pid, log
        }

        @Argument(help: "\(RoleOptions.nodeHelp).")
        var node: String

        @OptionGroup var roles: RoleOptions

        @Argument(help: "What to do.")
        var action: Action

        @Flag(help: "With start, return at once.")
        var noWait = false

        var isFault: Bool { [.stop, .kill, .pause].contains(action) }

        func validate() throws {
            guard !noWait || action == .start else { throw ValidationError("--no-wait goes only with start") }
        }

        func run(on cluster: Cluster) async throws {
            let node =
                RoleOptions.isRole(node)
                ? try await roles.target(node, in: cluster).node : try cluster.node(named: node)
            switch action {
            case .start: if noWait { try node.launch() } else { try await node.start() }
            case .wait: if let remark = try await node.waitUntilReady() { Output.warn(remark) }
            case .stop: try node.stop()
            case .kill:
                _ = try node.requireProcessID()
                cluster.announce(.fault, "kill node \(node.number)", node: node.number)
                try node.kill(isFault: false)
            case .pause, .resume:
                _ = try node.requireProcessID()
                cluster.announce(action == .pause ? .lastingFault : .end, "pause node \(node.number)")
                try action == .pause ? node.pause() : node.send(SIGCONT)
            case .pid: Output.say("\(try node.requireProcessID())")
            case .log: try Output.copy(node.log)
            }
        }
    }

    struct Leader: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Prints the number and the process ID of the node that leads a queue.",
            discussion:
                "The name amq.mqtt-store stands for the MQTT sessions and retained messages of the virtual host.")

        @OptionGroup var queue: QueueCommand.Name

        func run(on cluster: Cluster) async throws {
            let leader = try await cluster.leader(of: queue.name, vhost: queue.vhost)
            Output.say("\(cluster.name(of: leader)) \(try leader.requireProcessID())")
        }
    }

    struct RollingRestart: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Restarts the nodes one at a time, while the cluster keeps serving.",
            discussion: "Before each restart, it waits until every queue would keep its majority without that node.")

        var isFault: Bool { true }

        @Argument(help: "Restart only these nodes, in this order.")
        var nodes: [String] = []

        func run(on cluster: Cluster) async throws {
            _ = try cluster.requireMembers()
            try await cluster.refreshMembership()
            let nodesToRestart = nodes.isEmpty ? cluster.members : try nodes.map(cluster.member(named:))
            try PortCheck(cluster).run(for: nodesToRestart)
            for node in nodesToRestart {
                try await node.restartSafely()
                Output.say("Restarted node \(node.number).")
            }
        }
    }

    struct Members: LocalSubcommand {
        static let configuration = CommandConfiguration(
            abstract: "Prints the numbers of the nodes, without those that have been removed.")

        func run(on cluster: Cluster) async throws {
            try await cluster.refreshMembership()
            for node in cluster.members { Output.say("\(node.number)") }
        }
    }

    struct RelayCommand: LocalSubcommand {
        static let configuration = CommandConfiguration(
            commandName: "relay", abstract: "The process of the relay.", shouldDisplay: false)

        @Flag var clients = false

        func run(on cluster: Cluster) async throws {
            if clients { try await ClientRelay(cluster).run() } else { try await Relay(cluster).run() }
        }
    }

    struct RunAs: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Gives up root and becomes another program.", shouldDisplay: false)

        @Argument var user: UInt32
        @Argument var group: UInt32
        @Argument(parsing: .postTerminator) var command: [String]

        func run() async throws {
            try await reportingLocalFailures { try Privileges.execute(command, user: user, group: group) }
        }
    }
}
