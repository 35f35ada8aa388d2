import ManagementFormat
import Migration
import Testing

@Suite struct CheckTests {
    private func report(
        _ source: ClusterSnapshot, target: ClusterSnapshot = ClusterSnapshot(), skipped: [String] = [],
        skips: Bool = false
    ) throws -> CheckReport {
        var options = try options()
        options.skipsUnsupported = skips
        let transfer = DefinitionsTransfer(from: source, to: target, selection: options.selection, user: "guest")
        let cluster = ClusterChecks(
            source: source, target: target, options: options, transfer: transfer,
            dryRun: DefinitionsReport(kept: [], skipped: skipped),
            targetHosts: [])
        let queues = QueueChecks(source: source, target: target, options: options)
        return CheckReport(cluster.findings + queues.findings, source: source, options: options)
    }

    @Test func theQueuesOfMQTTSessionsAreReported() throws {
        let source = ClusterSnapshot(queues: [queue("plain"), queue("mqtt-subscription-device1qos1")])
        #expect(try report(source).findings.filter { $0.code == "mqtt-sessions" }.map(\.objects.count) == [1])
    }

    @Test(
        arguments: [
            ("temporary-queues", ["auto_delete": true]),
            ("queue-types", ["type": "rabbit_mqtt_qos0_queue"]),
            ("expiring-queues", ["effective_policy_definition": ["expires": .integer(5)]]),
            ("expiring-messages", ["arguments": ["x-max-length": .integer(5)]]),
            ("low-delivery-limits", ["type": "quorum", "arguments": ["x-delivery-limit": .integer(2)]]),
            ("single-consumers", ["exclusive_consumer_tag": "tag"]),
            ("work-queue-arguments", ["arguments": ["x-delivery-rate": .integer(2)]]),
            ("quorum-arguments", ["arguments": ["x-delivery-limit": .integer(2)]]),
        ] as [(String, [String: JSON])])
    func findingListsOnlyAffectedQueues(code: String, members: [String: JSON]) throws {
        let findings = try report(ClusterSnapshot(queues: [queue("plain"), queue("special", members)])).findings
        #expect(findings.first { $0.code == code }?.objects == ["queue 'special' in vhost '/'"])
    }

    @Test func aMissingPermissionCannotBeSkipped() throws {
        let source = ClusterSnapshot(
            definitions: [
                "users": [["name": "admin"]], "permissions": [["user": "admin", "vhost": "/", "read": "^a"]],
                "queues": [["vhost": "hidden", "name": "q"]],
            ], queues: [queue("a"), queue("b")])
        let report = try report(source, skips: true)
        #expect(report.isBlocked)
        #expect(
            report.findings.first?.objects
                == ["user 'admin': queue 'b' in vhost '/'", "user 'admin': all queues in vhost 'hidden'"])
    }

    @Test func unsupportedItemsBlockUnlessSkipped() throws {
        let clients = ["XMPP", "AMQP 1-0", "Web AMQP 1-0", "AMQP 0-9-1", "STOMP 1.2", "MQTT 5-0"].map { name in
            ClientConnection(["vhost": "/", "user": "app", "peer_host": "h", "protocol": .string(name)])
        }
        let source = ClusterSnapshot(definitions: ["users": [["name": "app"]]], connections: clients)
        let blockedReport = try report(source, skipped: ["shovel 's': amqp://u:s3cret@h is invalid"])
        #expect(blockedReport.findings.map(\.code) == ["definitions", "protocols", "listeners", "amqp10-messages"])
        #expect(blockedReport.findings[1].objects == ["user 'app' from h in vhost '/' (XMPP)"])
        #expect(blockedReport.findings[2].objects.contains { $0.contains("MQTT 5-0") })
        #expect(blockedReport.findings[2].objects.filter { $0.contains("AMQP") }.map { $0.contains("Web") } == [true])
        #expect(blockedReport.findings[3].objects.count == 2)
        #expect(blockedReport.isBlocked && blockedReport.json["blocked"] == true)
        #expect(!blockedReport.text.contains("s3cret") && !blockedReport.json.description.contains("s3cret"))
        #expect(try !report(source, skips: true).isBlocked)
    }

    @Test func loginBackendsNeedTheirSettingsButDoNotBlock() throws {
        let client = ClientConnection(["vhost": "/", "user": "ann", "peer_host": "h", "protocol": "AMQP 0-9-1"])
        let node: JSON = ["enabled_plugins": ["rabbitmq_auth_backend_ldap", "rabbitmq_trust_store", "rabbitmq_top"]]
        let report = try report(ClusterSnapshot(nodes: [node], connections: [client]))
        #expect(report.findings.first { $0.code == "plugins" }?.objects == ["rabbitmq_top"])
        #expect(report.findings.first { $0.code == "login-plugins" }?.objects.count == 2)
        #expect(report.findings.contains { $0.code == "external-users" } && !report.isBlocked)
    }

    @Test func aShovelBackToRabbitMQBlocksUnlessItIsPaused() throws {
        let back: JSON = [
            "vhost": "/", "component": "shovel", "name": "back",
            "value": [
                "src-uri": "amqp:///%2F", "src-queue": "q", "dest-uri": "amqp://u:p@localhost:5681/%2F",
                "dest-queue": "q",
            ],
        ]
        func isBlocked(by parameter: JSON) throws -> Bool {
            let target = ClusterSnapshot(definitions: ["parameters": [parameter]])
            return try report(ClusterSnapshot(queues: [queue("q")]), target: target).isBlocked
        }
        #expect(try isBlocked(by: back))
        #expect(try !isBlocked(by: back.setting("paused", to: true)))
        #expect(try !isBlocked(by: shovelParameter("q")))
    }
}
