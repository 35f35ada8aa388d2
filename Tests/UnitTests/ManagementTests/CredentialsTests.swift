import Gateway
import Management
import Primitives
import Testing
import Topology

@Suite struct CredentialsTests {
    private func parts(_ header: String?) -> [String]? {
        guard let header, case .password(let user, let password)? = Credentials(httpAuthorization: header) else {
            return nil
        }
        return [user, String(decoding: password, as: UTF8.self)]
    }

    @Test func readsBasicHeaders() {
        #expect(parts("Basic Z3Vlc3Q6Z3Vlc3Q=") == ["guest", "guest"])
        #expect(parts("basic  Z3Vlc3Q6Z3Vlc3Q= ") == ["guest", "guest"])
        // A password may hold colons, a name may not (RFC 7617, 2).
        #expect(parts("Basic dTphOmI6") == ["u", "a:b:"])
        #expect(parts("Basic Og==") == ["", ""])
    }

    @Test(arguments: [
        nil, "", "Basic", "Basic ", "Bearer Z3Vlc3Q6Z3Vlc3Q=", "BasicZ3Vlc3Q6Z3Vlc3Q=", "Basic !!!!",
        "Basic Z3Vlc3Q=", "Basic /zph",
    ])
    func refusesMalformedAndNonBasicHeaders(header: String?) { #expect(parts(header) == nil) }

    @Test func tagsDetermineManagementAccess() {
        #expect(!Principal(name: "u", tags: []).mayEnter)
        #expect(!Principal(name: "u", tags: ["impersonator"]).mayEnter)
        #expect(Principal(name: "u", tags: ["management"]).mayEnter)
        #expect(!Principal(name: "u", tags: ["management"]).isMonitorOrAdmin)
        #expect(!Principal(name: "u", tags: ["policymaker"]).isMonitorOrAdmin)
        #expect(Principal(name: "u", tags: ["monitoring"]).isMonitorOrAdmin)
        #expect(Principal(name: "u", tags: ["management", "administrator"]).isMonitorOrAdmin)
    }

    @Test func virtualHostIsVisibleWithPermissionsOrTheMonitoringTag() {
        var topology = Topology()
        let guest = UserRecord(name: "guest", passwordHash: nil, tags: ["management"])
        var writer = ByteWriter()
        TopologyRequest(
            id: TopologyRequestID(node: NodeID(1), incarnation: Incarnation(1), counter: 1),
            command: .bootstrap(TopologyBootstrap(user: guest))
        ).encode(into: &writer)
        _ = writer.withUnsafeBytes {
            topology.apply(
                Entry(
                    kind: .commands, group: .topology, index: LogIndex(1), term: Term(1), timestamp: .zero,
                    headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0)))
        }
        #expect(Principal(name: "guest", tags: ["management"]).sees(vhost: "/", in: topology))
        #expect(!Principal(name: "other", tags: ["management"]).sees(vhost: "/", in: topology))
        #expect(Principal(name: "other", tags: ["monitoring"]).sees(vhost: "/", in: topology))
    }
}
