import Gateway
import Primitives
import Testing
import Topology

/// Connections that the node's own management opens, without a handshake.
@Suite struct DirectConnectionTests {
    private func connection(_ cluster: TestCluster) throws -> GatewayConnection {
        try #require(
            cluster[1].gateway.accept(
                .http,
                endpoints: ConnectionEndpoints(
                    peerHost: "10.0.0.9", peerPort: 1, host: "10.0.0.1", port: 2, origin: .network(proxy: nil))))
    }

    @Test func opensAtOnceForAKnownUser() throws {
        let cluster = TestCluster()
        let connection = try connection(cluster)
        #expect(throws: Refusal.notAllowed("the connection is not open")) { try connection.openChannel() }
        try connection.open("/", as: Principal(name: "guest", tags: []))
        #expect(
            cluster[1].gateway.connectionSnapshots().map { [$0.client.user, $0.client.vhost, $0.state] } == [
                ["guest", "/", "running"]
            ])
        connection.disconnected()
        #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
    }

    @Test func refusesUnknownUsersMissingPermissionsAndUnknownVirtualHosts() throws {
        let cluster = TestCluster()
        cluster.change(.putUser(UserRecord(name: "eve", passwordHash: nil, tags: [])))
        #expect(throws: Refusal.forbidden("no such user")) {
            try connection(cluster).open("/", as: Principal(name: "nobody", tags: []))
        }
        #expect(throws: Refusal.notAllowed("access to vhost '/' refused for user 'eve'")) {
            try connection(cluster).open("/", as: Principal(name: "eve", tags: []))
        }
        #expect(throws: Refusal.notAllowed("vhost nowhere not found")) {
            try connection(cluster).open("nowhere", as: Principal(name: "guest", tags: []))
        }
    }
}
