import ArgumentParser
import LocalCluster
import LogStore
import Primitives

private let dedicatedDiskHelp = """
    The fault needs the node's data on its own file system. On first use, the node is stopped, its data is moved to a \
    loop-mounted ext4 image, and it is started again. 'warren local down' moves the data back.
    """

extension RoleOptions {
    /// Finds the target and gives it its own file system. That restarts the node, so its role may move to another node.
    fileprivate func targetWithDedicatedDisk(
        _ word: String, in cluster: Cluster, check: () throws -> Void = {}
    ) async throws -> FaultTarget {
        var target = try await target(word, in: cluster)
        try check()
        try await target.node.disk.create()
        for _ in cluster.members where target.role != nil {
            let currentTarget = try await self.target(word, in: cluster)
            guard currentTarget.node.number != target.node.number else { break }
            target = currentTarget
            try await target.node.disk.create()
        }
        return target
    }
}

struct SlowDiskCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "slow-disk", abstract: "Slows down or stalls a node's disk by freezing it. Needs root.",
        discussion: dedicatedDiskHelp)

    @Argument(help: "\(RoleOptions.nodeHelp).")
    var node: String

    @OptionGroup var roles: RoleOptions

    @Option(name: .customLong("for"), help: "How many seconds the fault lasts. Ctrl-C ends it earlier.")
    var seconds: Seconds?

    @Flag(help: "Freeze the disk once, for the whole time.")
    var stall = false

    @Option(
        help: ArgumentHelp("The length of each freeze. (default: 40)", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var freeze: UInt32 = 40

    @Option(
        help: ArgumentHelp(
            "The time from the start of one freeze to that of the next. (default: 60)", valueName: "milliseconds"),
        transform: DurationArgument.wholeMilliseconds)
    var every: UInt32 = 60

    @Flag(help: "Only move the data, so that a later fault does not restart the node.")
    var prepare = false

    func validate() throws {
        guard (1...99_999).contains(freeze), (1...99_999).contains(every) else {
            throw ValidationError("--freeze and --every must be from 1 to 99999 ms")
        }
        guard freeze < every else {
            throw ValidationError("--freeze must be less than --every; for one long freeze, use --stall")
        }
        guard seconds != nil || prepare else { throw ValidationError("give --for or --prepare") }
    }

    func run(on cluster: Cluster) async throws {
        let target = try await roles.targetWithDedicatedDisk(node, in: cluster) {
            try Privileges.requireRoot("a disk can be frozen")
        }
        let node = target.node
        guard !prepare, let seconds else { return Output.say("Node \(node.number) has its own file system.") }
        var freezeCount = 0
        try LastingFault.hold("slow-disk", on: target.label, in: cluster) { fault in
            try node.disk.thaw()
            if !stall {
                Output.say(
                    "Node \(node.number): its disk is slow for \(seconds) s; writes block for \(freeze) ms in every "
                        + "\(every) ms.")
            }
            repeat {
                try node.disk.freeze()
                freezeCount += 1
                if stall { Output.say("Node \(node.number): its disk stalls for \(seconds) s.") }
                try Interruption.wait(stall ? seconds.interval : .milliseconds(UInt64(freeze)))
                try node.disk.thaw()
                if !stall { try Interruption.wait(.milliseconds(UInt64(every - freeze))) }
            } while fault.elapsed < seconds.interval
        } cleanUp: { fault in
            try node.disk.thaw()
            Output.say(
                "Node \(node.number): its disk was thawed after \(fault.elapsedText) s (freezes: \(freezeCount)).")
        }
    }
}

struct FillDiskCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "fill-disk", abstract: "Fills a node's disk to the last block, and keeps it full. Needs root.",
        discussion: dedicatedDiskHelp)

    @Argument(help: "\(RoleOptions.nodeHelp).")
    var node: String

    @OptionGroup var roles: RoleOptions

    @Option(name: .customLong("for"), help: "How many seconds the fault lasts. Ctrl-C ends it earlier.")
    var seconds: Seconds

    func run(on cluster: Cluster) async throws {
        let target = try await roles.targetWithDedicatedDisk(node, in: cluster)
        let (node, disk) = (target.node, target.node.disk)
        try node.reclaimDisk()
        try LastingFault.hold("fill-disk", on: target.label, in: cluster) { fault in
            let before = disk.freeBytes
            // The node may free some space in the meantime.
            repeat {
                guard fault.seconds < 10 else {
                    throw LocalFailure.failed("cannot fill \(node.data): \(disk.freeBytes) bytes are left")
                }
                try disk.fill()
            } while disk.freeBytes > 0
            Output.say("Node \(node.number): its disk is full for \(seconds) s; \(before >> 20) MiB were free before.")
            while fault.elapsed < seconds.interval {
                try disk.fill()
                try Interruption.wait(.milliseconds(200))
            }
        } cleanUp: { fault in
            _ = try disk.removeFillerFile()
            Output.say(
                "Node \(node.number): the ballast is gone after \(fault.elapsedText) s; "
                    + "\(disk.freeBytes >> 20) MiB are free."
            )
        }
    }
}

struct CutPowerCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "cut-power",
        abstract: "Cuts the power of one node or all, and starts them again. Needs root.",
        discussion: """
            A node falls silent without closing its connections, and loses its memory and all that was not \
            synced. If the load is on, the command then waits for the messages that were at risk. The exit status is \
            1 if one is missing, or if a node does not start.

            \(dedicatedDiskHelp)
            """)

    @Argument(help: "\(RoleOptions.nodeHelp), or 'all'.")
    var node: String

    @OptionGroup var roles: RoleOptions

    @Option(name: .customLong("for"), help: "How long the power stays off. Ctrl-C ends that earlier. (default: 0)")
    var seconds: Seconds?

    @Flag(help: "Return once the nodes have been started, without waiting until they are ready.")
    var noWait = false

    func run(on cluster: Cluster) async throws {
        var target: FaultTarget?
        if RoleOptions.isRole(node) {
            target = try await roles.targetWithDedicatedDisk(node, in: cluster) {
                try PowerCut(cluster.members).check()
            }
        } else if node != "all" {
            target = try await roles.target(node, in: cluster)
        }
        let nodes = try target.map { [$0.node] } ?? cluster.requireMembers().filter(\.isRunning)
        let powerCut = PowerCut(nodes)
        try powerCut.check()
        guard nodes.contains(where: \.isRunning) else {
            throw LocalFailure.failed(node == "all" ? "no node is running" : "node \(nodes[0].number) is not running")
        }
        try PortCheck(cluster).run(for: nodes)
        try await powerCut.prepare()
        let load = LocalLoad(cluster)
        let before = load.totalsBeforeFault
        let targetDescription = node == "all" ? "all nodes" : "node \(nodes[0].number)"
        try LastingFault.hold("cut-power", on: target?.label ?? "all", in: cluster) { _ in
            try powerCut.inject()
            Output.say("Cut the power of \(targetDescription).")
            try Interruption.wait(seconds?.interval ?? .zero)
        } cleanUp: { _ in
            try powerCut.restore()
            for node in nodes { try node.launch() }
        }
        guard !noWait else { return }
        let members = cluster.members
        guard members.count(where: \.isRunning) >= majority(of: members.count) else {
            return Output.say("Started \(targetDescription) again, but a majority of the nodes is still down.")
        }
        for node in nodes { if let remark = try await node.waitUntilReady() { Output.warn(remark) } }
        Output.say("Started \(targetDescription) again.")
        if before == nil { Output.say("No message was checked, because the load is not running.") }
        guard load.reportRecovery(since: before, within: .seconds(30)) else { throw ExitCode.failure }
    }
}

/// The step of a power cut that needs root.
struct ShutDownDiskCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shut-down-disk", abstract: "Discards the unsynced writes of a node's image.", shouldDisplay: false
    )

    @Argument var directory: String

    func run() async throws { try await reportingLocalFailures { try PowerCut.shutDownFileSystem(at: directory) } }
}

struct CorruptCommand: LocalSubcommand {
    static let configuration = CommandConfiguration(
        commandName: "corrupt", abstract: "Damages the data of a stopped node, and prints what it changed.",
        discussion: """
            The node repairs itself from its peers when it starts. Damage one node at a time, and let it recover \
            before the next: data that is damaged on a majority is lost.

            After --truncate or --remove, the node cannot tell which records it has lost. It still serves clients and \
            replicates, but never votes again. To repair it, stop it, delete its data directory and start it.

            After an unclean stop, the last frame is never damaged, because that would look like an interrupted write.
            """)

    enum Damage: EnumerableFlag {
        case truncate, remove

        static func help(for value: Damage) -> ArgumentHelp? {
            value == .truncate ? "Cut a random sealed segment in its first half." : "Delete a random sealed segment."
        }
    }

    @Argument(help: "\(RoleOptions.nodeHelp).")
    var node: String

    @OptionGroup var roles: RoleOptions

    @Option(help: ArgumentHelp("Flip one bit in each of this many random bytes.", valueName: "count"))
    var bytes = 8

    @Flag(exclusivity: .chooseLast)
    var damage: Damage?

    @Option(help: "The same seed and data give the same damage. (default: random)")
    var seed: UInt64?

    @Flag(help: "Stop the node first, and start it again afterwards.")
    var stop = false

    func validate() throws {
        guard (1...9_999).contains(bytes) else { throw ValidationError("--bytes must be a number from 1 to 9999") }
    }

    func run(on cluster: Cluster) async throws {
        let target = try await roles.target(node, in: cluster)
        let node = target.node
        if node.isRunning {
            guard stop else {
                let command = Invocation.local("node \(node.number) stop")
                throw LocalFailure.failed("node \(node.number) is running; stop it with \(command), or use --stop")
            }
            try PortCheck(cluster).run(for: [node])
            try node.stop()
        }
        let seed = seed ?? .random(in: 0..<1 << 30)
        cluster.announce(.fault, "corrupt \(target.label)")
        let result = Result { try applyDamage(on: node, seed: seed) }
        if case .success = result { Output.say("To repeat this damage, use --seed \(seed).") }
        if stop { try await node.start() }
        try result.get()
        Output.say(
            stop
                ? "Restarted node \(node.number)."
                : "Start the node with \(Invocation.local("node \(node.number) start")).")
    }

    private func applyDamage(on node: ClusterNode, seed: UInt64) throws {
        try node.disk.mount()
        try node.reclaimFiles()
        try node.awaitRelease()
        let segments: [Corruption.Segment]
        do {
            segments = try DirectoryInspection(disk: try ReadOnlyDisk(path: node.data)).contents().segments.map {
                Corruption.Segment(number: UInt64($0.number), usedBytes: Int($0.usedBytes), isSealed: $0.isSealed)
            }
        } catch {
            throw LocalFailure.failed("cannot read the data directory \(node.data): \(error)")
        }
        var corruption = Corruption(node, segments: segments, seed: seed)
        switch damage {
        case nil: try corruption.flipBits(count: bytes)
        case .truncate: try corruption.truncateSegment()
        case .remove: try corruption.removeSegment()
        }
    }
}
