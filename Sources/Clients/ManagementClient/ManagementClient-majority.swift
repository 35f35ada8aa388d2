import ManagementFormat

// A node on the minority side of a partition answers requests too, but describes a total outage.
extension ManagementClient {
    private static let readinessPath = ["health", "checks", "ready-to-serve-clients"]
    /// A ready node answers at once, whereas one without a leader first waits for an election.
    private static let readinessTimeout = Duration.milliseconds(300)
    /// Longer than a node waits for its peers or for an election.
    private static let reachabilityTimeout = Duration.seconds(2)

    private struct NodeReachability: Sendable {
        var address: NodeAddress
        var isInMajority = false
        /// The number of nodes that it is in contact with; 0 if it does not say.
        var reachableCount = 0
        var caveat: String?
    }

    /// Directs the following requests to a node in the majority, if one of the addresses belongs to such a node. In a
    /// healthy cluster this costs one readiness check.
    ///
    /// - Returns: a warning for the user if the best node that answers has no majority.
    package func preferMajority() async -> String? {
        for address in addresses {
            do throws(ManagementFailure) {
                _ = try await get(ManagementClient.readinessPath, at: address, within: Self.readinessTimeout)
            } catch .unreachable, .refused(status: 503, _) {
                continue
            } catch {
                // Other errors are left to the command's own request, which reports them better.
            }
            prefer(address)
            return nil
        }
        return await preferBestConnected()
    }

    /// Asks each node which peers it reaches, and directs the following requests to the best connected node.
    ///
    /// - Returns: as for `preferMajority()`.
    @discardableResult
    func preferBestConnected() async -> String? {
        let addresses = addresses
        let results = await withTaskGroup(of: NodeReachability?.self) { group -> [NodeReachability] in
            defer { group.cancelAll() }
            for address in addresses { group.addTask { await self.reachability(of: address) } }
            var results: [NodeReachability] = []
            for await case let reachability? in group {
                if reachability.isInMajority { return [reachability] }
                results.append(reachability)
            }
            return addresses.compactMap { address in results.first { $0.address == address } }
        }
        guard let best = results.max(by: { $0.reachableCount < $1.reachableCount }) else { return nil }
        prefer(best.address)
        return best.caveat
    }

    /// Nil if the node does not answer.
    private func reachability(of address: NodeAddress) async -> NodeReachability? {
        do throws(ManagementFailure) {
            let nodeObjects = try await get(["nodes"], at: address, within: Self.reachabilityTimeout).array ?? []
            let nodes = nodeObjects.map(NodeStatus.init(json:))
            // The overview is expensive, and the node's name only matters if it has lost peers.
            let overview =
                nodes.allSatisfy(\.running)
                ? .null : try await get(["overview"], at: address, within: Self.reachabilityTimeout)
            let view = ClusterView(observer: ClusterOverview(json: overview).node ?? "", nodes: nodes)
            return NodeReachability(
                address: address, isInMajority: view.isInMajority, reachableCount: view.answeringCount,
                caveat: view.caveat.map { $0 + "." })
        } catch .refused(let status, _) {
            // Listing nodes needs the monitoring tag. A node refuses logins with 503 until it has the metadata.
            return await readiness(of: address, lacksMetadata: status == 503)
        } catch {
            return nil
        }
    }

    private func readiness(of address: NodeAddress, lacksMetadata: Bool) async -> NodeReachability? {
        do throws(ManagementFailure) {
            _ = try await get(ManagementClient.readinessPath, at: address, within: Self.reachabilityTimeout)
            return NodeReachability(address: address, isInMajority: true)
        } catch .refused(status: 503, let reason) {
            let caveat =
                lacksMetadata
                ? "The node at \(address) is running, but has not reached a majority of the cluster since it started. "
                    + "Start the other nodes, or restore the network to them; they may still be serving. "
                    + "The node reports: \(reason.printable)."
                : "The node at \(address) is not ready; other nodes may still be serving. "
                    + "It reports: \(reason.printable)."
            return NodeReachability(address: address, caveat: caveat)
        } catch {
            return nil
        }
    }
}
