import Glibc

/// Partitions nodes with iptables rules that drop inbound packets between their peer addresses.
///
/// Each rule's comment names its cluster and its cut, so that clusters and cuts can be healed separately.
struct PacketFilter {
    private let cluster: Cluster

    init(_ cluster: Cluster) { self.cluster = cluster }

    /// Tries to read the rules, because root in a container may lack the capability.
    static var isAvailable: Bool {
        Privileges.path(of: "iptables-restore") != nil && Privileges.hasRoot && (try? savedRules()) != nil
    }

    /// A marker file, which tells a user who is not root that there may be rules to remove.
    private var marker: String { cluster.directory + "/filtered" }
    var mayHaveRules: Bool { Files.status(marker)?.st_size == 0 }

    /// The file that records a cut's directions, because only root can read the rules.
    private func cutFile(of name: String) -> String { marker + "-" + name.map { $0 == "/" ? "-" : $0 } }

    /// The files of all cuts. Their content is checked, because the user's files may have the same prefix.
    private var cutFiles: [String] {
        Files.names(in: cluster.directory).filter { $0.hasPrefix("filtered-") }.map { "\(cluster.directory)/\($0)" }
            .filter { !NetworkCondition.parse(Files.tail($0, lines: 1).joined()).isEmpty }
    }

    var faults: [Direction: NetworkCondition] {
        mayHaveRules ? NetworkCondition.parse(cutFiles.compactMap(Files.text).joined()) : [:]
    }

    /// The prefix of this cluster's rule comments. It is the same for every path to the directory.
    /// The path is shortened, because an iptables comment is limited to 255 characters.
    private var prefix: String {
        let directory = Files.resolved(cluster.directory) ?? cluster.directory
        let path = directory.map { $0.isASCII && ($0.isLetter || $0.isNumber || "/._+-".contains($0)) ? $0 : "_" }
        return "warren +\(cluster.ports.offset) \(String(path.suffix(180))) "
    }

    private static func savedRules() throws(LocalFailure) -> [Substring] {
        try Privileges.rootTool("iptables-save", ["-t", "filter"], package: "iptables")
            .run(to: "read the packet filter").split(separator: "\n")
    }

    /// Starts `iptables-restore`, and returns a closure that commits all changes together.
    private func begin(_ changes: [String]) throws(LocalFailure) -> () throws(LocalFailure) -> Void {
        let tool = try Privileges.rootTool("iptables-restore", ["-w", "--noflush"], package: "iptables").open()
        tool.send((["*filter"] + changes).map { $0 + "\n" }.joined())
        return { () throws(LocalFailure) in
            tool.send("COMMIT\n")
            let result = tool.finish()
            guard result.status == 0 else { throw .failed("cannot change the packet filter: \(result.lastLine)") }
        }
    }

    func arm(_ directions: [Direction], name: String) throws(LocalFailure) -> () throws(LocalFailure) -> Void {
        try remove(name)
        try Files.write("", to: marker)
        let rules = directions.flatMap { direction in
            ["--dport \(cluster.ports[.peer, direction.to])", "--sport \(cluster.ports[.peer, direction.from])"].map {
                "-I INPUT -i lo -p tcp -s 127.0.0.\(direction.from) -d 127.0.0.\(direction.to) \($0) "
                    + "-m comment --comment \"\(prefix)\(name);\" -j DROP"
            }
        }
        let commit = try begin(rules)
        return { () throws(LocalFailure) in
            try commit()
            try Files.write(directions.map(NetworkCondition.cut.line).joined(), to: cutFile(of: name))
        }
    }

    func remove(_ name: String) throws(LocalFailure) {
        let currentRules = try PacketFilter.savedRules()
        let count = try remove(currentRules, beginning: name + ";")
        unlink(cutFile(of: name))
        if count > 0 && count == currentRules.count(where: { $0.contains("--comment \"\(prefix)") }) { unlink(marker) }
    }

    private func remove(_ currentRules: [Substring], beginning: String) throws(LocalFailure) -> Int {
        let rules = currentRules.filter { $0.hasPrefix("-A") && $0.contains("--comment \"\(prefix)\(beginning)") }
        if !rules.isEmpty { try begin(rules.map { "-D" + $0.dropFirst(2) })() }
        return rules.count
    }

    /// - Returns: the number of rules.
    func removeAll() throws(LocalFailure) -> Int {
        // As root, check even without a marker, because rules outlast a deleted directory.
        guard mayHaveRules || Privileges.hasRoot else { return 0 }
        guard Privileges.askForRoot("a partition can be ended") else {
            Output.warn("root may have left a partition; to end it, run sudo \(Invocation.chaos("heal"))")
            return 0
        }
        guard let currentRules = try? PacketFilter.savedRules() else { return 0 }
        let count = try remove(currentRules, beginning: "")
        for file in cutFiles + (mayHaveRules ? [marker] : []) { unlink(file) }
        return count
    }
}
