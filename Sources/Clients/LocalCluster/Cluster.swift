import Foundation

/// A cluster on this machine. All its state is in one directory, with a subdirectory for each node.
package struct Cluster: Sendable {
    package static let sizes = 1...31
    private static let positionsVariable = "WARREN_NODES_BY_POSITION"

    package let directory: String
    package private(set) var ports: Ports
    /// The server that the nodes run, which may be another release.
    let executable: String
    /// Whether arguments name nodes by position instead of by number; the two differ once a node has been removed.
    /// `warren failover` and `warren storm` use positions in their address lists, and set this for their commands.
    private let usesPositions = Invocation.variable(Cluster.positionsVariable) == "yes"

    /// An existing cluster keeps the ports that it was created with.
    package init(directory: String, portsIfNew: Ports) {
        self.directory = directory
        executable = Invocation.variable("WARREN_BINARY") ?? Invocation.executable
        ports = NodeConfiguration.ports(ofClusterIn: directory) ?? portsIfNew
    }

    /// The cluster that replaces this one after it has been deleted.
    func successor(on ports: Ports) -> Cluster {
        var next = self
        next.ports = ports
        return next
    }

    func requireExecutable() throws(LocalFailure) {
        guard access(executable, X_OK) == 0 else { throw .failed("WARREN_BINARY=\(executable) is not an executable") }
    }

    /// Returns the cluster in `WARREN_CLUSTER_DIR`, or the default one. As root, switches to the cluster's owner.
    package static func current() throws(LocalFailure) -> Cluster {
        let directory = try currentDirectory()
        try Privileges.becomeOwner(of: directory)
        return Cluster(directory: directory, portsIfNew: try requestedPorts() ?? Ports(offset: 0))
    }

    /// Returns the current cluster, or one in a temporary directory if its directory is not writable. A measurement of
    /// a remote cluster needs a directory for its marks.
    package static func forAnnouncements() -> Cluster {
        if let cluster = try? current(), let parent = Files.ancestors(of: cluster.directory).first(where: Files.exists),
            faccessat(AT_FDCWD, parent, W_OK, AT_EACCESS) == 0
        {
            return cluster
        }
        let directory = FileManager.default.temporaryDirectory.appending(path: "warren-\(UUID())").path
        return Cluster(directory: directory, portsIfNew: Ports(offset: 0))
    }

    /// The current cluster, unless it is missing, has been shut down, or has not run since the machine booted. A fault
    /// may have killed all its nodes.
    package static var running: Cluster? {
        guard let directory = try? currentDirectory() else { return nil }
        let cluster = Cluster(directory: directory, portsIfNew: Ports(offset: 0))
        return cluster.members.contains { $0.isRunning || $0.shouldRun && $0.hasRunSinceBoot } ? cluster : nil
    }

    private static func currentDirectory() throws(LocalFailure) -> String {
        guard let configuredDirectory = Invocation.variable("WARREN_CLUSTER_DIR") else { return try defaultDirectory() }
        return configuredDirectory.hasPrefix("/")
            ? configuredDirectory : FileManager.default.currentDirectoryPath + "/" + configuredDirectory
    }

    /// A cluster in a new temporary directory, on ports that stay reserved for as long as this process runs.
    package static func temporary(nodes: Int) throws(LocalFailure) -> Cluster {
        guard let ports = Ports.findFree(nodes: nodes, keepsLock: true) else {
            throw .failed("there are no free ports for another cluster")
        }
        let parent = Invocation.variable("TMPDIR").flatMap(Files.resolved) ?? "/tmp"
        try Privileges.becomeCaller(toCreateIn: parent)
        var name = Array("\(parent)/warren-XXXXXX".utf8CString)
        guard mkdtemp(&name) != nil else { throw .system("create a directory in \(parent)") }
        let directory = String(decoding: name.dropLast().map(UInt8.init(bitPattern:)), as: UTF8.self)
        let cluster = Cluster(directory: directory, portsIfNew: ports)
        try Files.write("", to: cluster.temporaryMarker)
        return cluster
    }

    /// A marker file: the directory holds nothing but the cluster, so it may be deleted as a whole.
    var temporaryMarker: String { directory + "/temporary" }

    static func requestedPorts() throws(LocalFailure) -> Ports? {
        guard let text = Invocation.variable("WARREN_PORT_OFFSET") else { return nil }
        guard let offset = Int(text), Ports.offsets.contains(offset) else {
            throw .failed("WARREN_PORT_OFFSET must be a number from 0 to \(Ports.offsets.upperBound)")
        }
        return Ports(offset: offset)
    }

    /// An executable that was built in a checkout shares the cluster of that checkout's scripts.
    private static func defaultDirectory() throws(LocalFailure) -> String {
        if let build = Invocation.executable.ranges(of: "/.build/").last {
            let checkout = Invocation.executable[..<build.lowerBound]
            if Files.exists("\(checkout)/Cluster/up") { return "\(checkout)/.cluster" }
        }
        let user = Privileges.caller ?? getuid()
        let account = getpwuid(user).map { String(cString: $0.pointee.pw_dir) }
        let home = Privileges.caller == nil ? Invocation.variable("HOME") ?? account : account
        if let state = Invocation.variable("XDG_STATE_HOME"), state.hasPrefix("/") { return state + "/warren/cluster" }
        guard let home, access(home, W_OK) == 0 else {
            throw .failed("there is no home directory for the local cluster; name a directory in WARREN_CLUSTER_DIR")
        }
        return home + "/.local/state/warren/cluster"
    }

    package var variables: [String: String] {
        ["WARREN_CLUSTER_DIR": directory, "WARREN_PORT_OFFSET": "\(ports.offset)"]
    }

    /// Sets the environment so that child commands act on this cluster and name nodes by position.
    ///
    /// - Returns: whether any position differs from its node's number.
    @discardableResult
    package func exportForProbe() -> Bool {
        for (name, value) in variables { setenv(name, value, 1) }
        let hasGaps = members.last?.number ?? 0 != members.count
        setenv(Cluster.positionsVariable, hasGaps ? "yes" : "no", 1)
        return hasGaps
    }

    /// The nodes' environment, without most RabbitMQ settings. In a developer's shell, those are meant for clients or a
    /// local RabbitMQ. In the container image, `/etc/rabbitmq` is meant for the container's own node.
    var environmentOfNodes: [String: String] {
        ProcessInfo.processInfo.environment.filter { name, value in
            name != Cluster.positionsVariable && (name, value) != ("WARREN_RABBITMQ_DIR", "/etc/rabbitmq")
                && (!name.hasPrefix("RABBITMQ") || name.hasPrefix("RABBITMQ_DEFAULT_"))
        }
    }

    // MARK: Nodes

    package func node(_ number: Int) -> ClusterNode { ClusterNode(number: number, cluster: self) }

    static func numbers(in directory: String) -> [Int] {
        Files.names(in: directory).compactMap { $0.hasPrefix("node-") ? Int($0.dropFirst(5)) : nil }.sorted()
    }

    /// All nodes that have a configuration, including those that were removed from the cluster.
    var configuredNodes: [ClusterNode] { Cluster.numbers(in: directory).map(node).filter(\.isConfigured) }

    /// Whether the directory holds a cluster, or the remains of an interrupted deletion. If not, its files belong to
    /// the user, whatever their names.
    var exists: Bool { !configuredNodes.isEmpty || ClusterSecrets(self).wereGenerated }

    /// In the order of their numbers, which need not be consecutive.
    package var members: [ClusterNode] { configuredNodes.filter { !$0.isRemoved } }

    package func requireMembers() throws(LocalFailure) -> [ClusterNode] {
        let members = members
        guard !members.isEmpty else { throw .failed("there is no cluster; start one with \(Invocation.local("up"))") }
        return members
    }

    /// Returns the node that an argument names, either as `2` or as `warren-2`.
    package func node(named argument: String) throws(LocalFailure) -> ClusterNode {
        guard let number = Int(argument.trimmingPrefix("warren-")), number > 0 else {
            throw .failed("expected a node number, not '\(argument)'")
        }
        let members = members
        let found = usesPositions && number <= members.count ? members[number - 1] : node(number)
        guard !found.isConfigured else { return found }
        _ = try requireMembers()
        throw .failed("there is no node \(number); \(membershipText)")
    }

    package func member(named argument: String) throws(LocalFailure) -> ClusterNode {
        let found = try node(named: argument)
        guard !found.isRemoved else {
            throw .failed("node \(found.number) was removed from the cluster; \(membershipText)")
        }
        return found
    }

    /// The inverse of `node(named:)`.
    package func name(of node: ClusterNode) -> Int {
        usesPositions ? 1 + members.count { $0.number < node.number } : node.number
    }

    private var membershipText: String {
        "the cluster has nodes " + members.map { "\($0.number)" }.joined(separator: " ")
    }

    package var load: BackgroundProcess { BackgroundProcess(name: "the load", stem: directory + "/load") }
    /// The file in which the load process keeps its counts.
    package var loadTotals: String { directory + "/load.json" }
    /// The state that the load process saves when it stops, so that the next one can continue its checks.
    package var loadCheckpoint: String { directory + "/load.checkpoint" }
    package var ui: BackgroundProcess { BackgroundProcess(name: "the UI", stem: directory + "/ui") }
    package var report: String { directory + "/failover-report.html" }
}
