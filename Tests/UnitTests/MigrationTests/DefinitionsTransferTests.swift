import ManagementFormat
import Migration
import Testing

@Suite struct DefinitionsTransferTests {
    private static func binding(to queue: String) -> JSON {
        [
            "vhost": "/", "source": "amq.topic", "destination": .string(queue), "destination_type": "queue",
            "routing_key": "#", "arguments": [:],
        ]
    }

    private let source = ClusterSnapshot(
        definitions: [
            "users": [["name": "operator", "password_hash": "old"], ["name": "app", "password_hash": "app"]],
            "vhosts": [["name": "/"], ["name": "shop"]],
            "permissions": [
                ["user": "operator", "vhost": "/", "read": "^$"], ["user": "app", "vhost": "shop", "read": ".*"],
            ],
            "global_parameters": [["name": "cluster_name", "value": "old"], ["name": "colour", "value": "red"]],
            "parameters": [
                ["vhost": "/", "component": "shovel", "name": "s"],
                ["vhost": "/", "component": "federation-upstream", "name": "u"],
                ["vhost": "/", "component": "vhost-limits", "name": "limits"],
            ],
            "bindings": [binding(to: "plain"), binding(to: "temporary")],
        ],
        queues: [
            queue("plain"), queue("implied", ["type": "quorum"]), queue("log", ["type": "stream"]),
            queue("temporary", ["auto_delete": true]), queue("mine", ["exclusive": true]),
            queue("federation: x -> y", ["arguments": ["x-internal-purpose": "federation"]]),
            queue("mqtt-subscription-device1qos1"), queue("mqtt-will-device1"),
        ],
        vhosts: [["name": "/", "default_queue_type": "undefined"], ["name": "shop", "default_queue_type": "quorum"]])

    private func transfer(to definitions: JSON = [:], vhosts: [String] = []) throws -> DefinitionsTransfer {
        DefinitionsTransfer(
            from: source, to: ClusterSnapshot(definitions: definitions),
            selection: try options(vhosts: vhosts).selection, user: "operator")
    }

    @Test func queueTypesStayAsTheyWere() throws {
        let document = try transfer(to: ["vhosts": [["name": "/"]]]).document
        #expect(document.items("vhosts").map { $0.string("default_queue_type") } == ["classic", "quorum"])
        #expect(document.items("queues").map { $0["arguments"]?["x-queue-type"] } == ["classic", "quorum", "stream"])
        #expect(document.items("bindings").map { $0.string("destination") } == ["plain"])
    }

    @Test func linksArePausedAndTheClusterKeepsItsName() throws {
        let document = try transfer().document
        #expect(document.items("parameters").map { $0["paused"]?.bool } == [true, true, nil])
        #expect(document.items("global_parameters").map { $0.string("name") } == ["colour"])
    }

    @Test func operatorKeepsTheTargetsPasswordAndIsGrantedAccess() throws {
        let transfer = try transfer(to: [
            "users": [["name": "operator", "password_hash": "new"]],
            "permissions": [["user": "operator", "vhost": "/", "read": ".*"]],
        ])
        #expect(transfer.document.items("users").map { $0.string("name") } == ["app"])
        let permissions = transfer.document.items("permissions").map { "\($0.string("user")) \($0.string("vhost"))" }
        #expect(permissions == ["operator shop", "app shop"])
        #expect(transfer.conflicts == ["user 'operator': password_hash"])
        #expect(transfer.grants == ["vhost 'shop'"])
    }

    @Test func aSecondRunImportsNothing() throws {
        let second = try transfer(to: try transfer().document)
        #expect(second.isEmpty && second.conflicts.isEmpty)
    }

    @Test func selectingAVirtualHostTransfersOnlyItsUsers() throws {
        #expect(try transfer(vhosts: ["shop"]).summary == "users: 1, vhosts: 1, permissions: 2")
    }

    @Test func internalExchangesAreAddedWithTheirBindings() throws {
        var source = source
        let inner = DefinitionsTransferTests.binding(to: "plain").setting("source", to: "inner")
        source.addInternal(
            exchanges: [["vhost": "/", "name": "inner", "internal": true]],
            bindings: [inner, inner, inner.setting("source", to: "")])
        let document = DefinitionsTransfer(
            from: source, to: ClusterSnapshot(), selection: try options().selection, user: "operator"
        ).document
        #expect(document.items("exchanges").map { $0.string("name") } == ["inner"])
        #expect(document.items("bindings").map { $0.string("source") } == ["amq.topic", "inner"])
    }
}
