import ArgumentParser
import Foundation
import LogStore
import Management
import Primitives
import Replication
import Topology

/// Lets the surviving nodes form a majority again. The operator runs it on each of their data directories.
struct RecoverCommand: DataDirectoryCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Recovers a cluster after most disks were lost or restored, or after a data directory was moved.",
        discussion: """
            This command is a last resort, and can lose confirmed messages. If a lost node can still be started with \
            its data directory, start it instead. Without --unsafe, the command only reports what would be lost.

            If a majority of the nodes is lost: stop all surviving nodes, run this command with the same --lost \
            options on each of them, and then start them all. Data that only the lost nodes had is lost.

            If all nodes were restored from disk snapshots: run it with --older-copy on each of them. An intact node \
            that is down when such a copy resumes later sets all its data aside, including queues that only it has.

            If a data directory was moved to another disk while another node cannot be started: run it with --moved.

            Exits with 0 on success, and with 1 if the recovery was not applied, or not to every Raft group.
            """)

    @Argument(help: "The data directory (data_dir) of a surviving node. The node must be stopped.")
    var directory: String

    @Option(
        help: ArgumentHelp(
            "The name or number of a permanently lost node. Repeat for each lost node.", valueName: "node"))
    var lost: [String] = []

    @Flag(help: "Accept a restored data directory. Newer messages are lost, even if a stopped node has them.")
    var olderCopy = false

    @Flag(
        help: """
            Accept a data directory that was moved after the node's last stop, without verification by all other nodes.
            """)
    var moved = false

    @Flag(name: .customLong("unsafe"), help: "Apply the recovery. Without this option, nothing is written.")
    var writes = false

    @Flag(name: .customLong("yes"), help: "Do not ask for confirmation.")
    var isAgreed = false

    func validate() throws {
        guard [!lost.isEmpty, olderCopy, moved].count(where: \.self) == 1 else {
            throw ValidationError(
                "give exactly one of --lost (once for each permanently lost node), --older-copy and --moved")
        }
    }

    func run() throws {
        guard !olderCopy else { return try acceptOlderCopy() }
        guard !moved else { return try acceptMove() }
        let report = try lossReport()
        guard !report.hasDamagedMetadata else {
            report.lines.forEach { print($0) }
            return try fail(
                "the cluster's metadata in this data directory is damaged, so the cluster cannot be recovered from it")
        }
        guard !report.isEmpty else {
            return try fail(
                "no Raft group in this data directory depends on these nodes: they were already declared lost, "
                    + "were never members, or include this directory's own node; nothing was written")
        }
        report.lines.forEach { print($0) }
        guard report.needsRecovery else { return }
        guard writes else { return print("Nothing was written; add --unsafe to apply the recovery") }
        guard isAgreed || askForConfirmation() else { return try fail("nothing was written") }
        defer { restoreOwnership() }
        try exitingOnFailure { () throws(LogStoreFailure) in try write(report.order) }
        print(
            "\(plural(report.recoverableCount, "Raft group")) will continue without the lost nodes. "
                + "Run this command on every surviving node, then start them all within an hour")
        if report.hasDamage { throw ExitCode.failure }
    }

    private func acceptOlderCopy() throws {
        let contents = try exitingOnFailure { () throws(LogStoreFailure) in try self.contents() }
        let metadata = topology(contents.groups.first { $0.recovered.group == .topology }?.recovered)
        OlderCopyReport(contents, topology: metadata, in: directory).lines.forEach { print($0) }
        guard writes else { return }
        guard isAgreed || askForConfirmation() else { return try fail("nothing was written") }
        defer { restoreOwnership() }
        try exitingOnFailure { () throws(LogStoreFailure) in try write(.olderCopy) }
        print("The node will use this restored data directory if it starts within an hour")
    }

    private func acceptMove() throws {
        _ = try exitingOnFailure { () throws(LogStoreFailure) in try self.contents() }
        print(
            "The node will vote with this directory. If it is a backup and not the latest state, messages can be lost.")
        guard writes else { return print("Nothing was written; add --unsafe to accept the directory") }
        guard isAgreed || askForConfirmation() else { return try fail("nothing was written") }
        defer { restoreOwnership() }
        _ = try exitingOnFailure { () throws(LogStoreFailure) in try openForWriting() }
        print("If the node starts within an hour, it uses this data directory without waiting for all other nodes")
    }

    /// Gives files that root has written to the data directory's owner, because the node runs as that user.
    private func restoreOwnership() {
        var owner = stat()
        guard geteuid() == 0, stat(directory, &owner) == 0 else { return }
        for name in (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? [] {
            lchown("\(directory)/\(name)", owner.st_uid, owner.st_gid)
        }
    }

    private func fail(_ reason: String) throws {
        printError(reason)
        throw ExitCode.failure
    }

    private func node(named name: String, in topology: Topology) throws -> NodeID {
        if let number = UInt16(name) { return NodeID(number) }
        let matches = topology.nodes.filter { $0.name.isNode(name) }
        guard matches.count == 1 else {
            let knownNodes = topology.nodes.map { "\($0.name) (\($0.id.rawValue))" }.listed()
            throw ValidationError("'\(name)' does not identify one node; this data directory knows \(knownNodes)")
        }
        return matches[0].id
    }

    /// Reads the data directory as the node's startup would.
    /// - Throws: `partlyAside` if setting the data aside was interrupted, because the remaining files are incomplete.
    private func contents() throws(LogStoreFailure) -> DirectoryContents {
        let moved: String?
        do throws(DiskFailure) {
            moved = try NextStart.interruptedSetAside(on: ReadOnlyDisk(path: directory))
        } catch {
            throw .disk(error)
        }
        if let moved { throw .partlyAside(moved) }
        return try openInspection().contents()
    }

    private func lossReport() throws -> LossReport {
        let contents = try exitingOnFailure { () throws(LogStoreFailure) in try self.contents() }
        let groups = contents.groups.map(\.recovered)
        let metadata = topology(groups.first { $0.group == .topology })
        let lostNodes = Set(try lost.map { try node(named: $0, in: metadata) })
        return LossReport(
            groups.compactMap { GroupLosses($0, directoryID: contents.directoryID, lost: lostNodes) },
            groupsWithoutMembership: groups.filter { $0.created == nil }.map(\.group),
            topology: metadata, lost: lostNodes)
    }

    /// Rebuilds the cluster metadata from the local log, including uncommitted entries, to name queues and nodes.
    private func topology(_ group: RecoveredGroup?) -> Topology {
        guard let group, let disk = try? ReadOnlyDisk(path: directory) else { return Topology() }
        var topology = Topology()
        if let snapshot = group.snapshot, let state = try? LZ4Frame.decompress(snapshot.bytes, limit: 1 << 30) {
            topology = (try? Topology(snapshot: state)) ?? topology
        }
        var reader = EntryReader(disk: disk)
        defer { reader.close() }
        for location in group.entries {
            guard let entry = try? reader.read(location) else { break }
            _ = topology.apply(entry)
        }
        return topology
    }

    private func askForConfirmation() -> Bool {
        Confirmation.ask(
            lost.isEmpty
                ? "Data that is missing from this directory will be lost permanently, unless another node "
                    + "has it. Continue?"
                : "Data that only the lost nodes had will be lost permanently, even if they return. Continue?")
    }

    /// Opens the data directory for writing, and cancels any pending order to set its data aside at the next start.
    private func openForWriting() throws(LogStoreFailure) -> FileDisk {
        let disk: FileDisk
        var order: NextStart
        do throws(DiskFailure) {
            disk = try FileDisk(path: directory)
            order = try NextStart(on: disk)
            (order.setAside, order.trustedAt) = (nil, .now)
            try order.write(to: disk)
            try CopyDetectionStamp.renew(on: disk)
        } catch {
            throw .disk(error)
        }
        return disk
    }

    private func write(_ order: ForcedRecovery) throws(LogStoreFailure) {
        var randomness = SystemRandomNumberGenerator()
        try NodeLog.amend(disk: try openForWriting(), randomness: &randomness, order.records)
    }
}

/// Tells the operator how the loss of nodes affects the Raft groups in a data directory.
struct LossReport {
    private let groups: [GroupLosses]
    private let groupsWithoutMembership: [GroupID]
    private let topology: Topology
    private let lost: Set<NodeID>

    /// - Parameter groupsWithoutMembership: the groups whose local membership record is damaged.
    init(_ groups: [GroupLosses], groupsWithoutMembership: [GroupID], topology: Topology, lost: Set<NodeID>) {
        self.groups = groups
        self.groupsWithoutMembership = groupsWithoutMembership.filter {
            $0 == .topology || topology.queue(group: $0)?.isTransient == false
        }
        self.topology = topology
        self.lost = lost
    }

    var order: ForcedRecovery { .lost(lost) }
    var recoverableCount: Int { groups.count { $0.quorumState == .needsRecovery } }
    var isEmpty: Bool { groups.isEmpty }
    var needsRecovery: Bool { groups.contains { $0.quorumState != .keepsQuorum } }
    var hasDamage: Bool { !groupsWithoutMembership.isEmpty || groups.contains { $0.quorumState == .isDamaged } }
    var hasDamagedMetadata: Bool {
        groupsWithoutMembership.contains(.topology)
            || groups.contains { $0.group == .topology && $0.quorumState == .isDamaged }
    }

    var lines: [String] {
        let groupsWithoutQuorum = groups.filter { $0.quorumState != .keepsQuorum }
        let damagedLines = groupsWithoutMembership.map {
            "\(topology.name(of: $0)): the local membership record is damaged; if it has no leader after the "
                + "node starts, stop the node and run this command again"
        }
        let groupsWithQuorum = groups.count - groupsWithoutQuorum.count
        return groupsWithoutQuorum.map(line) + damagedLines + lostQueueLines + [
            "\(plural(groupsWithoutQuorum.count, "Raft group")) \(groupsWithoutQuorum.count == 1 ? "has" : "have") "
                + "no quorum without the lost nodes; "
                + "\(groupsWithQuorum) still \(groupsWithQuorum == 1 ? "has" : "have") a quorum"
        ]
    }

    private func line(_ losses: GroupLosses) -> String {
        let committed = losses.committed > .zero ? ", committed at least up to \(losses.committed.rawValue)" : ""
        let last = "last local entry \(losses.lastIndex.rawValue) of term \(losses.lastTerm.rawValue)\(committed)"
        let end =
            losses.quorumState == .isDamaged
            ? "the local log is damaged, so it cannot be recovered from this replica"
            : "it will continue from that entry, without the data that only the lost nodes had"
        let members = "surviving nodes \(list(losses.survivors)) of \(list(losses.members))"
        return "\(topology.name(of: losses.group)): \(members); \(last); \(end)"
    }

    /// One line for each queue or MQTT store whose replicas were all on lost nodes.
    private var lostQueueLines: [String] {
        topology.groups.filter { !$0.isTransient && lost.isSuperset(of: $0.replicas.map(\.node)) }.map {
            "\(topology.name(of: $0.group)): all replicas were on lost nodes; "
                + ($0.isMQTTStore ? "run 'warren mqtt delete-store'" : "delete the queue")
                + " when the cluster is running"
        }
    }

    private func list(_ nodes: [NodeID]) -> String { nodes.map { "\($0.rawValue)" }.joined(separator: ", ") }
}

extension Topology {
    func name(of group: GroupID) -> String {
        guard group != .topology else { return "the cluster's metadata" }
        guard let queue = queue(group: group) else { return "group \(group.rawValue)" }
        guard !queue.isMQTTStore else { return "the MQTT store of virtual host '\(queue.vhost)'" }
        return "queue '\(queue.name)' in virtual host '\(queue.vhost)'"
    }
}
