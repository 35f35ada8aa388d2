import Primitives
import Testing
import Topology

@Suite struct LimitTests {
    @Test func virtualHostQueueLimitRefusesNewQueues() throws {
        var harness = Harness.bootstrapped()
        harness.declareQueue("a")
        let owner = UsageOwner.virtualHost("/")
        var limits = UsageLimits()
        limits[.queues] = 1
        #expect(harness.changes(.setLimit(.queues, of: owner, 1)) == [.limitsChanged(owner, limits)])
        #expect(harness.changes(.setLimit(.queues, of: owner, 1)) == [])
        harness.topology = try harness.restored()
        #expect(
            harness.apply(.declareQueue(.quorum("b")))
                == .invalid("cannot declare queue 'b': queue limit in vhost '/' (1) is reached"))
        #expect(harness.declareQueue("a") != nil)
        harness.apply(.setLimit(.queues, of: owner, -1))
        #expect(harness.declareQueue("b") != nil)
        #expect(harness.topology.limits(of: owner)[.queues] == -1)
        harness.apply(.setLimit(.queues, of: owner, nil))
        #expect(harness.topology.limits(of: owner).isEmpty)
    }

    @Test func limitsRequireAnExistingOwnerAndSurviveASnapshot() throws {
        var harness = Harness.bootstrapped()
        #expect(harness.apply(.setLimit(.channels, of: .user("u"), 1)) == .notFound(.user("u")))
        #expect(harness.apply(.setLimit(.queues, of: .virtualHost("v"), 1)) == .notFound(.virtualHost("v")))
        #expect(harness.apply(.setLimit(.queues, of: .user("guest"), 1)) != .done)
        #expect(harness.topology.limitedOwners == [])
        harness.apply(.setLimit(.channels, of: .user("guest"), 3))
        harness.apply(.setLimit(.connections, of: .virtualHost("/"), 0))
        let topology = try harness.restored()
        #expect(topology.limitedOwners == [.virtualHost("/"), .user("guest")])
        #expect(topology.limits(of: .user("guest")).maximum(.channels) == 3)
        #expect(topology.limits(of: .virtualHost("/")).maximum(.connections) == 0)
        #expect(topology.limits(of: .virtualHost("/")).maximum(.queues) == nil)
    }

    @Test func topicPermissionsExpandUsernameAndVirtualHost() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.putUser(UserRecord(name: "a.b", passwordHash: nil)))
        func allows(_ kind: PermissionKind, _ key: String, exchange: String = "amq.topic") -> Bool {
            harness.topology.allows(user: "a.b", vhost: "/", kind, exchange: exchange, key: key)
        }
        #expect(allows(.write, "anything"))
        let command = TopologyCommand.setTopicPermissions(
            user: "a.b", vhost: "/", exchange: "amq.topic", write: "^{username}\\.", read: "^{vhost}$|^open")
        #expect(harness.changes(command) == harness.topology.topicPermissions.map { .topicPermissionsSet($0) })
        #expect(harness.topology.topicPermissions.count == 1)
        #expect(harness.changes(command) == [])
        harness.topology = try harness.restored()
        #expect(allows(.write, "a.b.news") && !allows(.write, "axb.news") && !allows(.write, "other"))
        #expect(allows(.read, "/") && allows(.read, "open.x") && !allows(.read, "a.b.news"))
        #expect(allows(.write, "other", exchange: "x"))
        #expect(harness.topology.topicPermissions.map(\.write) == ["^{username}\\."])
        #expect(harness.changes(.clearTopicPermissions(user: "a.b", vhost: "/", exchange: "x")) == [])
        harness.apply(.clearTopicPermissions(user: "a.b", vhost: "/", exchange: nil))
        #expect(allows(.write, "other"))
    }

    @Test func globalParametersAreStoredAndCleared() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.setParameter(name: "b", .int(1)))
        harness.apply(.setParameter(name: "a", .string("x")))
        #expect(try harness.restored().parameters.map(\.name) == ["a", "b"])
        #expect(harness.topology.parameter("a")?.value == .string("x"))
        harness.apply(.setParameter(name: "a", nil))
        #expect(harness.topology.parameter("a") == nil)
    }
}
