import Gateway
import Primitives
import Settings
import Testing

/// How a server identifies its own node when all nodes have the same name, as is common with RabbitMQ.
@Suite struct ConfiguredNodesTests {
    private static let nodes = "cluster_formation.classic_config.nodes."
    private static let file = """
        \(nodes)1 = rabbit@host1
        \(nodes)2 = rabbit@host2.example.com
        \(nodes)3 = rabbit@10.0.0.3
        """

    private func ownNodeID(_ text: String, on machine: Machine) throws -> NodeID {
        try ServerConfiguration(ConfigurationFile.parse(text, name: "w.conf"), on: machine).ownNode().id
    }

    private func machine(_ name: String, _ nodeName: String? = nil, addresses: String...) -> Machine {
        Machine(hostName: name, nodeName: nodeName) { addresses.contains($0) }
    }

    @Test(arguments: ["", "\nnode.name = rabbit"])
    func nodeIsIdentifiedByHostNameOrAddress(line: String) throws {
        let text = ConfiguredNodesTests.file + line
        #expect(try ownNodeID(text, on: machine("host1.example.com")) == NodeID(1))
        #expect(try ownNodeID(text, on: machine("HOST2", addresses: "10.0.0.3")) == NodeID(2))
        #expect(try ownNodeID(text, on: machine("other", addresses: "10.0.0.3")) == NodeID(3))
    }

    @Test func nodeIsIdentifiedByItsFullName() throws {
        let text = ConfiguredNodesTests.file + "\nnode.name = rabbit@"
        #expect(try ownNodeID(text + "host2", on: Machine()) == NodeID(2))
        #expect(try ownNodeID(text + "10.0.0.3", on: machine("host1")) == NodeID(3))
        #expect(try ownNodeID(ConfiguredNodesTests.file, on: machine("other", "rabbit@host1")) == NodeID(1))
    }

    @Test func reportsWhyTheNodeCannotBeIdentified() {
        let error = #expect(throws: ConfigurationError.self) {
            try ownNodeID("node.name = rabbit\n" + ConfiguredNodesTests.file, on: machine("other"))
        }
        #expect(
            error?.description == "w.conf:1: node.name = rabbit: this machine, other, matches none of "
                + "nodes.1 = rabbit@host1:25672, nodes.2 = rabbit@host2.example.com:25672, nodes.3 = "
                + "rabbit@10.0.0.3:25672: identify this node, for example with node.name = rabbit@host1")
        let sameHost = "\(ConfiguredNodesTests.nodes)1 = rabbit@h:1\n\(ConfiguredNodesTests.nodes)2 = rabbit@h:2"
        let other = #expect(throws: ConfigurationError.self) { try ownNodeID(sameHost, on: machine("h")) }
        #expect(other?.description.hasSuffix("nodes on the same host need different names") == true)
    }
}
