import Glibc

/// Stops or deletes a local cluster, even with faults in effect.
package struct Shutdown {
    private let cluster: Cluster

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// Stops all nodes gracefully and keeps their data, which the owner can then use without root.
    package func stop() async throws(LocalFailure) {
        guard cluster.exists else {
            try Healing(cluster).endFaults()
            return
        }
        try cluster.ui.stop()
        try cluster.load.stop()
        try Healing(cluster).endFaults()
        try await cluster.refreshMembership()
        let nodes = cluster.configuredNodes
        try stop(nodes, with: SIGTERM)
        try RelayControl(cluster).stop()
        try ClientRelayControl(cluster).stop()
        for node in nodes where node.disk.isInUse {
            if Privileges.askForRoot("a node's disk can be unmounted") {
                try node.disk.moveDataBack()
            } else {
                Output.warn("node \(node.number) keeps its own disk until root runs \(Invocation.local("down"))")
            }
        }
        for node in nodes { try node.reclaimFiles() }
    }

    private func stop(_ nodes: [ClusterNode], with signal: Int32) throws(LocalFailure) {
        let ids = try nodes.map { node throws(LocalFailure) in try node.requestStop(with: signal) }
        for (node, id) in zip(nodes, ids) { try node.awaitExit(of: id) }
    }

    /// The cluster-wide state files, which a new cluster must not inherit.
    private var stateFiles: [String] {
        let switches = LoadControlFiles(cluster)
        return [cluster.loadTotals, cluster.loadCheckpoint, switches.pauseFile, switches.viewerFile]
    }

    /// Kills all nodes and deletes their data. The certificate stays, because clients may trust it.
    ///
    /// - Parameter nextSize: the number of nodes that replace them, whose directories have to be empty.
    package func delete(nextSize: Int = 0) async throws(LocalFailure) {
        // An interrupted deletion may have removed a node's configuration and left its data.
        let nodes = Cluster.numbers(in: cluster.directory).map(cluster.node).filter {
            $0.isConfigured || Cluster.sizes.prefix(nextSize).contains($0.number)
        }
        for node in nodes { try node.disk.checkDeletion() }
        guard cluster.exists else { return try prepareEmptyDirectories(nodes) }
        try cluster.ui.stop()
        try cluster.load.stop()
        try Healing(cluster).endFaults()
        try stop(nodes, with: SIGKILL)
        for node in nodes { try NodeDirectory(node: node).delete() }
        try RelayControl(cluster).delete()
        try ClientRelayControl(cluster).setMode(isOn: false)
        try ClientRelayControl(cluster).stop()
        for file in stateFiles { try Files.remove(file) }
        if cluster.assignedZone(of: 1) != nil { try Files.remove(cluster.zoneCountFile) }
        let secrets = ClusterSecrets(cluster)
        if !secrets.hasCustomSecret { try Files.remove(secrets.peerSecret) }
    }

    /// Prepares a directory without a cluster for new nodes. Fails instead of deleting files of the user.
    private func prepareEmptyDirectories(_ nodes: [ClusterNode]) throws(LocalFailure) {
        let files = nodes.compactMap { NodeDirectory(node: $0).firstNodeFile } + stateFiles.filter(Files.exists)
        if let path = files.first {
            throw .failed(
                "\(path) does not belong to a local cluster, so Warren does not delete it; move it, or name another "
                    + "directory in WARREN_CLUSTER_DIR")
        }
        try Healing(cluster).endFaults()
        for node in nodes {
            try node.disk.unmount()
            // Root may have created the directories as mount points.
            try node.reclaimFiles()
            for directory in [node.data, node.directory] { rmdir(directory) }
        }
    }

    /// Deletes all of the cluster's files, and its directory if that is then empty.
    ///
    /// - Returns: whether the directory is gone.
    package func erase() async throws(LocalFailure) -> Bool {
        try await delete()
        let secrets = ClusterSecrets(cluster)
        let tls = Files.parent(of: secrets.key)
        let credentials = MountTable().isMountPoint(tls) ? [] : [secrets.certificate, secrets.key]
        for file in credentials + [cluster.report, cluster.load.log, cluster.ui.log] { try Files.remove(file) }
        rmdir(tls)
        // Listing the measurements removes the files of those that were killed.
        _ = cluster.measurements
        return rmdir(cluster.directory) == 0 || errno == ENOENT
    }
}
