import ManagementClient
import ManagementFormat
import Testing

/// The order in which a backup copies queues.
@Suite struct ForwardingOrderTests {
    private func queue(_ name: String, _ arguments: [String: JSON] = [:], policy: [String: JSON] = [:]) -> JSON {
        [
            "vhost": "/", "name": .string(name), "arguments": .object(arguments),
            "effective_policy_definition": .object(policy),
        ]
    }

    private func binding(_ source: String, to name: String, _ type: JSON = "queue") -> JSON {
        ["vhost": "/", "source": .string(source), "destination": .string(name), "destination_type": type]
    }

    private func order(_ queues: [JSON], _ bindings: [JSON] = []) -> [String] {
        ForwardingOrder(["bindings": .array(bindings)]).groups(of: queues).joined().map(\.name)
    }

    private func groups(_ queues: [JSON], shovels: [JSON] = []) -> [[String]] {
        ForwardingOrder([:], shovels: shovels).groups(of: queues).map { $0.map(\.name).sorted() }
    }

    private func queue(_ name: String, to target: String) -> JSON {
        queue(name, ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": .string(target)])
    }

    @Test func queuesWithoutDeadLettersStayInTheirOrder() {
        #expect(order(["a", "c", "b"].map { queue($0) }) == ["a", "c", "b"])
    }

    @Test func queueIsCopiedBeforeItsDeadLetterTargets() {
        let bindings = [binding("dead", to: "more", "exchange"), binding("more", to: "a")]
        let first = queue("b", policy: ["dead-letter-exchange": "dead"])
        let second = queue("a", ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "0"])
        #expect(order([queue("0"), second, first], bindings) == ["b", "a", "0"])
    }

    @Test func orderFollowsAlternateExchanges() {
        let queues = [queue("a"), queue("b"), queue("z", ["x-dead-letter-exchange": "dead"])]
        func order(_ exchanges: JSON, policies: JSON = []) -> [String] {
            let bindings: JSON = [binding("other", to: "a")]
            let definitions: JSON = ["bindings": bindings, "exchanges": exchanges, "policies": policies]
            return ForwardingOrder(definitions).groups(of: queues).joined().map(\.name)
        }
        func exchange(_ arguments: JSON) -> JSON { [["vhost": "/", "name": "dead", "arguments": arguments]] }
        let policy: JSON = [
            "vhost": "/", "pattern": "^d", "apply-to": "exchanges", "definition": ["alternate-exchange": "other"],
        ]
        #expect(order(exchange([:])) == ["a", "b", "z"])
        #expect(order(exchange(["alternate-exchange": "other"])) == ["b", "z", "a"])
        #expect(order(exchange([:]), policies: [policy]) == ["b", "z", "a"])
    }

    @Test func onlyTheQueuesOfACycleFormAGroup() {
        let queues = [queue("work", to: "retry"), queue("retry", to: "work"), queue("new", to: "work"), queue("other")]
        #expect(groups(queues) == [["new"], ["retry", "work"], ["other"]])
    }

    @Test func deadLettersWithTheirOwnKeysAndDelayedMessagesCanReachAnyQueue() {
        let wait = queue("wait", ["x-dead-letter-exchange": ""])
        #expect(groups([queue("a"), queue("work", to: "wait"), wait]) == [["wait", "work"], ["a"]])
        #expect(groups([queue("a"), queue("amq.delayed-messages")]) == [["amq.delayed-messages"], ["a"]])
    }

    @Test(arguments: ["shovel: s 1f", "federation: orders -> east"])
    func theQueueOfALinkFromAnExchangeComesFirst(buffer: String) {
        #expect(groups([queue("a"), queue(buffer)]) == [[buffer], ["a"]])
    }

    @Test func aFederatedQueueFollowsItsUpstreamQueues() {
        let upstream: JSON = ["component": "federation-upstream", "value": ["queue": "z"]]
        let namesake: JSON = ["vhost": "other", "name": "a"]
        let queues = [queue("a", policy: ["federation-upstream-set": "all"]), queue("z"), namesake]
        let order = ForwardingOrder(["parameters": [upstream]]).groups(of: queues)
        #expect(order.count == 3 && order.last == [QualifiedQueue(vhost: "/", name: "a")])
    }

    @Test func shovelsAreRoutes() {
        let queues = [queue("a"), queue("parked"), queue("work", to: "parked")]
        #expect(
            groups(queues, shovels: [["src_queue": "parked", "dest_queue": "a"]]) == [["work"], ["parked"], ["a"]])
        #expect(
            groups(queues, shovels: [["src_queue": "parked", "dest_queue": "work"]]) == [["a"], ["parked", "work"]])
    }

    @Test func anAlternateOfABuiltInExchangeIsARoute() {
        let policy: JSON = ["vhost": "/", "pattern": "^amq", "definition": ["alternate-exchange": "last"]]
        let definitions: JSON = [
            "vhosts": .array([["name": "/"]]), "policies": .array([policy]),
            "bindings": .array([binding("last", to: "a")]),
        ]
        let queues = [queue("a"), queue("z", ["x-dead-letter-exchange": "amq.direct"])]
        #expect(ForwardingOrder(definitions).groups(of: queues).joined().map(\.name) == ["z", "a"])
    }

    @Test func aQueueIsASourceEvenIfItsRouteLeadsNowhereYet() {
        let queues = [queue("a"), queue("m", ["x-dead-letter-exchange": "unbound"]), queue("s")]
        let order = ForwardingOrder([:], shovels: [["src_queue": "s", "dest_queue": "missing"]])
        #expect(order.sources(among: queues).map(\.name).sorted() == ["m", "s"])
    }
}
