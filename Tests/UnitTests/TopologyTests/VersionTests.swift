import Primitives
import Testing
import Topology

struct VersionTests {
    @Test func followerReproducesEachVersionWhileTheOriginalIsAhead() {
        var main = Harness.bootstrapped()
        var loop = main
        var worker = main.topology
        let binding = Binding(vhost: "/", source: "amq.direct", destination: .queue("q"), routingKey: "key")
        let commands: [TopologyCommand] = [.declareQueue(.quorum("q")), .bind(binding), .unbind(binding)]
        var steps: [(version: TopologyVersion, hash: UInt64, route: [String]?)] = []
        for command in commands {
            let applied = main.applyAll([command])
            let version = main.topology.version(after: applied)
            steps.append((version, main.topology.stateHash(), main.route("amq.direct", "key")))
        }
        #expect(steps[1].route == ["q"])
        for step in steps {
            let results = loop.topology.follow(step.version) + worker.followWithoutRouting(step.version)
            let repeated = loop.topology.follow(step.version)
            #expect(results.count == 2 && repeated.isEmpty)
            #expect(loop.topology.stateHash() == step.hash && worker.stateHash() == step.hash)
            #expect(loop.route("amq.direct", "key") == step.route)
            #expect(loop.route("", "q") == ["q"])
        }
    }
}
