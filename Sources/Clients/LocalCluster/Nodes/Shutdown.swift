import Glibc

/// Stops or deletes a local cluster, whatever faults it has.
package struct Shutdown {
    private let cluster: Cluster

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// Stops all nodes gracefully and keeps their data, which the owner can then use without root.
    package func stop() async throws(LocalFailure) {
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
                try node.disk.mount()
                try node.reclaimDisk()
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

    /// Kills all nodes and deletes their data. The certificate stays, because clients may trust it.
    ///
    /// - Parameter nextSize: the number of nodes that replace them, whose directories have to be empty.
    package func delete(nextSize: Int = 0) async throws(LocalFailure) {
        try cluster.ui.stop()
        try cluster.load.stop()
        try Healing(cluster).endFaults()
        // An interrupted deletion may have taken a node's configuration and left its data.
        let nodes = Cluster.numbers(in: cluster.directory).map(cluster.node).filter {
            $0.isConfigured || Cluster.sizes.prefix(nextSize).contains($0.number)
        }
        try stop(nodes, with: SIGKILL)
        for node in nodes {
            try node.disk.unmount()
            try node.reclaimFiles()
            try Files.remove(node.directory)
        }
        try RelayControl(cluster).delete()
        try ClientRelayControl(cluster).setMode(isOn: false)
        try ClientRelayControl(cluster).stop()
        let switches = LoadSwitches(cluster)
        for file in [
            cluster.zoneCountFile, cluster.loadTotals, cluster.loadCheckpoint, switches.pauseFile, switches.viewerFile,
            ClusterSecrets(cluster).peerSecret,
        ] { try Files.remove(file) }
    }

    /// Deletes all of the cluster's files, and its directory unless that has others.
    ///
    /// - Returns: whether the directory is gone.
    package func erase() async throws(LocalFailure) -> Bool {
        try await delete()
        let secrets = ClusterSecrets(cluster)
        for file in [secrets.certificate, secrets.key, cluster.report, cluster.load.log, cluster.ui.log] {
            try Files.remove(file)
        }
        rmdir(Files.parent(of: secrets.key))
        return rmdir(cluster.directory) == 0 || errno == ENOENT
    }
}
