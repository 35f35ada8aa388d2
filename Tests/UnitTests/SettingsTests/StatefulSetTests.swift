import Gateway
import Primitives
import Settings
import Testing

struct StatefulSetTests {
    private func configuration(_ name: String, size: Int = 3, _ more: String...) throws -> ServerConfiguration {
        let formation = ["peer_discovery_backend = k8s", "target_cluster_size_hint = \(size)"] + more
        let text = formation.map { "cluster_formation.\($0)\n" }.joined()
        return try ServerConfiguration(ConfigurationFile.parse(text, name: "w.conf"), on: Machine(nodeName: name))
    }

    private func nodes(_ configuration: ServerConfiguration) -> [String] {
        configuration.nodes.map { "\($0.id.rawValue) \($0.name)@\($0.address.host)" }
    }

    @Test func laterPodListsTheInitialMembersAndItself() throws {
        let pod = try configuration("w-4", "k8s.hostname_suffix = .s")
        #expect(nodes(pod) == ["1 w-0@w-0.s", "2 w-1@w-1.s", "3 w-2@w-2.s", "5 w-4@w-4.s"])
        #expect(try pod.ownNode().id == NodeID(5))
        #expect(pod.warnings.isEmpty)
    }

    @Test func acceptsRabbitMQNodeNamesAndOrdinalStart() throws {
        let pod = try configuration("rabbit@a-1-10.s-2", size: 2, "k8s.ordinal_start = 9")
        #expect(nodes(pod) == ["1 rabbit@a-1-9.s-2", "2 rabbit@a-1-10.s-2"])
        #expect(try pod.ownNode().id == NodeID(2))
    }

    @Test(arguments: [("w", 3), ("w-", 3), ("@", 3), ("w-01", 3), ("w-31", 3), ("w-0", 0), ("w-0", 32), ("w-1", 1)])
    func refusesInvalidPodNamesAndClusterSizes(name: String, size: Int) {
        #expect(throws: ConfigurationError.self) { try configuration(name, size: size) }
    }
}
