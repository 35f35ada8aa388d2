import Glibc

/// Stops or deletes a local cluster, whatever faults it has.
package struct Shutdown {
    private let cluster: Cluster

    package init(_ cluster: Cluster) { self.cluster = cluster }

    /// Stops all nodes gracefully and keeps their data, which the owner can then use without root.
    package func stop() async throws(LocalFailure) {
        try cluster.load.stop()
        try Healing(cluster).endFaults()
        try await cluster.refreshMembership()
        let nodes = cluster.configuredNodes
        for node in nodes { try node.requestStop() }
        for node in nodes { try node.awaitExit() }
        try RelayControl(cluster).stop()
        for node in nodes {
            try node.reclaimFiles()
            guard node.disk.isInUse else { continue }
            if Privileges.askForRoot("a node's disk can be unmounted") {
                try node.disk.moveDataBack()
            } else {
                Output.warn("node \(node.number) keeps its own disk until root runs \(Invocation.local("down"))")
            }
        }
    }

    /// Kills all nodes and deletes their data. The certificate stays, because clients may trust it.
    package func delete() async throws(LocalFailure) {
        try cluster.load.stop()
        try Healing(cluster).endFaults()
        // An interrupted deletion may have taken a node's configuration and left its data.
        let nodes = Cluster.numbers(in: cluster.directory).map(cluster.node).filter {
            $0.isConfigured || Cluster.sizes.contains($0.number)
        }
        for node in nodes { try node.send(SIGKILL) }
        for node in nodes {
            try node.awaitExit()
            try node.disk.unmount()
            try node.reclaimFiles()
            try Files.remove(node.directory)
        }
        try RelayControl(cluster).delete()
        try Files.remove(cluster.loadTotals)
        try Files.remove(ClusterSecrets(cluster).peerSecret)
    }
}
