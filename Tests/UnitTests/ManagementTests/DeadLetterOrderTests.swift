import ManagementClient
import ManagementFormat
import Testing

/// The order in which a backup copies queues.
@Suite struct DeadLetterOrderTests {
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
        DeadLetterOrder(bindings: bindings).sort(queues).map(\.name)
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
            return DeadLetterOrder(definitions).sort(queues).map(\.name)
        }
        func exchange(_ arguments: JSON) -> JSON { [["vhost": "/", "name": "dead", "arguments": arguments]] }
        let policy: JSON = [
            "vhost": "/", "pattern": "^d", "apply-to": "exchanges", "definition": ["alternate-exchange": "other"],
        ]
        #expect(order(exchange([:])) == ["a", "b", "z"])
        #expect(order(exchange(["alternate-exchange": "other"])) == ["b", "z", "a"])
        #expect(order(exchange([:]), policies: [policy]) == ["b", "z", "a"])
    }

    @Test func queuesInADeadLetterCycleAreCopiedOnce() {
        let work = queue("work", ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "retry"])
        let retry = queue("retry", ["x-dead-letter-exchange": "", "x-dead-letter-routing-key": "work"])
        #expect(order([work, retry]).sorted() == ["retry", "work"])
    }
}
