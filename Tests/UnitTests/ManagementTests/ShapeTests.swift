import AMQP
import Foundation
import Gateway
import LogStore
import Management
import ManagementFormat
import NodeTypes
import PeerLink
import Primitives
import Replication
import Testing
import Topology

/// The RabbitMQ-compatible JSON of the HTTP API: the name and value of every field.
@Suite struct ShapeTests {
    private func json(_ value: some Encodable) throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(value), as: UTF8.self)
    }

    private func expect(_ value: some Encodable, _ members: String...) throws {
        #expect(try json(value) == "{" + members.joined(separator: ",") + "}")
    }

    @Test func encodesVirtualHosts() throws {
        var view = VirtualHostView(VirtualHostRecord(name: "/", text: "ours"))
        view.cluster_state["warren-1@h"] = "running"
        try expect(
            view, #""cluster_state":{"warren-1@h":"running"}"#, #""default_queue_type":"undefined""#,
            #""description":"ours""#,
            #""name":"/""#, #""protected_from_deletion":false"#, #""tags":[]"#, #""tracing":false"#)
    }

    @Test func encodesExchanges() throws {
        try expect(
            ExchangeView(
                ExchangeRecord(
                    vhost: "/", name: "e", type: .topic, durable: true,
                    arguments: ["alternate-exchange": .string("f")], user: "alice")),
            #""arguments":{"alternate-exchange":"f"}"#, #""auto_delete":false"#, #""durable":true"#,
            #""internal":false"#, #""name":"e""#, #""type":"topic""#, #""user_who_performed_action":"alice""#,
            #""vhost":"/""#)
        let trace = ExchangeView(ExchangeRecord.predeclared(in: "/")[5])
        #expect(trace.internal && trace.user_who_performed_action == "rmq-internal")
    }

    @Test func encodesPolicies() throws {
        try expect(
            PolicyView(
                PolicyRecord(
                    kind: .user, vhost: "/", name: "p", pattern: "^a", scope: .quorumQueues,
                    definition: ["max-length": .int(5)], priority: 1)),
            #""apply-to":"quorum_queues""#, #""definition":{"max-length":5}"#, #""name":"p""#, #""pattern":"^a""#,
            #""priority":1"#, #""vhost":"/""#)
    }

    @Test func encodesPermissions() throws {
        try expect(
            PermissionView(Permissions(user: "u", vhost: "/", configure: "", write: "^a", read: ".*")),
            #""configure":"""#, #""read":".*""#, #""user":"u""#, #""vhost":"/""#, #""write":"^a""#)
        try expect(
            TopicPermissionView(TopicPermissions(user: "u", vhost: "/", exchange: "x", write: "^{vhost}", read: "")),
            #""exchange":"x""#, #""read":"""#, #""user":"u""#, #""vhost":"/""#, #""write":"^{vhost}""#)
    }

    @Test func encodesUsers() throws {
        let user = UserRecord(name: "u", passwordHash: nil, tags: ["management"])
        try expect(
            UserView(user, Topology()), #""hashing_algorithm":"rabbit_password_hashing_sha256""#, #""limits":{}"#,
            #""name":"u""#, #""password_hash":"""#, #""tags":["management"]"#)
    }

    @Test func encodesBindings() throws {
        try expect(
            BindingView(Binding(vhost: "v", source: "e", destination: .queue("q"), routingKey: "a/b")),
            #""arguments":{}"#, #""destination":"q""#, #""destination_type":"queue""#,
            #""properties_key":"a%2Fb""#, #""routing_key":"a/b""#, #""source":"e""#, #""vhost":"v""#)
        let toExchange = BindingView(
            Binding(vhost: "v", source: "e", destination: .exchange("f"), routingKey: ""))
        #expect(toExchange.destination_type == "exchange" && toExchange.properties_key == "~")
    }

    @Test func bindingsBetweenTheSameEndpointsHaveDistinctKeys() {
        let keys = [TopologyArguments(), ["n": .int(1)], ["n": .int(2)]].map {
            BindingView(Binding(vhost: "/", source: "e", destination: .queue("q"), routingKey: "k", arguments: $0))
                .properties_key
        }
        #expect(Set(keys).count == 3 && keys[0] == "k" && keys[1].hasPrefix("k~"))
    }

    @Test func encodesImplicitBindings() throws {
        let declaration = QueueDeclaration(
            vhost: "/", name: "q", durable: true, autoDelete: false,
            placement: .quorum(members: [NodeID(1)], preferredLeader: NodeID(1)))
        let view = BindingView(
            implicit: try #require(queue(declaration)))
        #expect(
            [view.source, view.destination, view.destination_type, view.routing_key, view.properties_key]
                == ["", "q", "queue", "q", "q"])
    }

    /// The queue record that a declaration creates.
    private func queue(_ declaration: QueueDeclaration) -> QueueRecord? {
        var topology = Topology()
        let user = UserRecord(name: "guest", passwordHash: nil)
        for (index, command) in [.bootstrap(TopologyBootstrap(user: user)), TopologyCommand.declareQueue(declaration)]
            .enumerated()
        {
            var writer = ByteWriter()
            let id = TopologyRequestID(node: NodeID(1), incarnation: Incarnation(1), counter: UInt64(index) + 1)
            TopologyRequest(id: id, command: command).encode(into: &writer)
            _ = writer.withUnsafeBytes {
                topology.apply(
                    Entry(
                        kind: .commands, group: .topology, index: LogIndex(UInt64(index) + 1), term: Term(1),
                        timestamp: .zero, headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0)))
            }
        }
        return topology.queue(declaration.name, vhost: declaration.vhost)
    }

    private func client(_ name: String, protocol protocolName: String) -> ClientIdentity {
        var client = ClientIdentity()
        (client.connectionName, client.protocolName, client.user, client.vhost) = (name, protocolName, "guest", "/")
        (client.peerHost, client.peerPort) = ("10.0.0.1", 4)
        return client
    }

    @Test func encodesConnections() throws {
        var snapshot = ConnectionSnapshot(client: client("10.0.0.1:4 -> 10.0.0.2:5672", protocol: "AMQP 0-9-1"))
        (snapshot.host, snapshot.port, snapshot.clientProperties) = ("10.0.0.2", 5_672, ["connection_name": "mine"])
        (snapshot.channels, snapshot.frameMax, snapshot.channelMax, snapshot.heartbeat) = (2, 131_072, 2_047, 60)
        (snapshot.receivedBytes, snapshot.sentBytes) = (7, 9)
        try expect(
            ConnectionView(snapshot, node: "n"), #""auth_mechanism":"PLAIN""#, #""channel_max":2047"#,
            #""channels":2"#, #""client_properties":{"connection_name":"mine"}"#, #""connected_at":0"#,
            #""frame_max":131072"#,
            #""host":"10.0.0.2""#, #""name":"10.0.0.1:4 -> 10.0.0.2:5672""#, #""node":"n""#,
            #""peer_host":"10.0.0.1""#, #""peer_port":4"#, #""port":5672"#, #""protocol":"AMQP 0-9-1""#,
            #""recv_oct":7"#, #""send_oct":9"#, #""ssl":false"#, #""state":"running""#, #""timeout":60"#,
            #""type":"network""#, #""user":"guest""#,
            #""user_provided_name":"mine""#, #""user_who_performed_action":"guest""#, #""vhost":"/""#)
    }

    @Test func encodesChannelsAndConsumers() throws {
        var channel = ChannelSnapshot(client: client("c", protocol: "STOMP 1.2"), number: 3)
        (channel.isConfirming, channel.prefetch, channel.consumers) = (true, 10, 1)
        (channel.unacknowledged, channel.unconfirmed) = (4, 5)
        channel.traffic.received = 6
        channel.traffic[.quorum].toConsumers = 4
        channel.traffic[.classic].gets = 3
        channel.uncommitted = (messages: 2, acknowledgements: 1)
        channel.state = "flow"
        try expect(
            ChannelView(channel, node: "n"), #""acks_uncommitted":1"#, #""confirm":true"#,
            #""connection_details":{"name":"c","peer_host":"10.0.0.1","peer_port":4}"#,
            #""consumer_count":1"#,
            #""message_stats":{"ack":0,"confirm":0,"deliver":4,"deliver_get":7,"deliver_no_ack":0,"drop_unroutable":0,"#
                + #""get":3,"get_empty":0,"get_no_ack":0,"publish":6,"redeliver":0,"return_unroutable":0}"#,
            #""messages_unacknowledged":4"#, #""messages_uncommitted":2"#, #""messages_unconfirmed":5"#,
            #""name":"c (3)""#, #""node":"n""#,
            #""number":3"#, #""prefetch_count":10"#, #""protocol":"STOMP 1.2""#, #""state":"flow""#,
            #""transactional":true"#,
            #""user":"guest""#, #""user_who_performed_action":"guest""#, #""vhost":"/""#)
        var consumer = ConsumerSnapshot(client: client("c", protocol: "STOMP 1.2"), channel: 3, tag: "t", queue: "q")
        consumer.prefetch = 10
        consumer.arguments = ["x-priority": .int32(5)]
        consumer.isBlocked = true
        try expect(
            ConsumerView(consumer, node: "n"), #""ack_rate":0"#, #""ack_required":true"#, #""active":true"#,
            #""activity_status":"blocked""#, #""arguments":{"x-priority":5}"#,
            #""channel_details":{"connection_name":"c","name":"c (3)","node":"n","number":3,"#
                + #""peer_host":"10.0.0.1","peer_port":4,"user":"guest"}"#,
            #""consumer_tag":"t""#, #""consumer_timeout":0"#, #""exclusive":false"#,
            #""messages_unacknowledged":0"#, #""prefetch_count":10"#, #""protocol":"STOMP 1.2""#,
            #""queue":{"name":"q","vhost":"/"}"#)
    }

    @Test func encodesHealthChecks() throws {
        try expect(HealthCheckResult(), #""status":"ok""#)
        try expect(HealthCheckResult("why"), #""reason":"why""#, #""status":"failed""#)
        try expect(HealthCheckResult(port: 5_672, ports: [5_672, 15_672]), #""port":5672"#, #""status":"ok""#)
        try expect(
            HealthCheckResult(port: 1, ports: [5_672]), #""missing":1"#, #""ports":[5672]"#,
            #""reason":"No active listener""#, #""status":"failed""#)
    }

    @Test func encodesAlarms() throws {
        try expect(HealthCheckResult(alarms: [], in: "cluster"), #""status":"ok""#)
        let alarms = HealthCheckResult.Alarm.list([.memory, .disk], node: "a")
        try expect(
            HealthCheckResult(alarms: alarms, in: "cluster"),
            #""alarms":[{"node":"a","resource":"memory"},{"node":"a","resource":"disk space"}]"#,
            #""reason":"There are alarms in effect in the cluster""#, #""status":"failed""#)
    }

    /// The recovery state of a queue with one entry after its snapshot.
    private var recovered: GroupRecovery {
        let location = EntryLocation(
            group: GroupID(7), index: LogIndex(11), term: Term(2), segment: 1, offset: 4_096, length: 100, checksum: 0)
        return GroupRecovery(
            RecoveredGroup(
                group: GroupID(7), term: Term(2), vote: nil, created: nil, configuration: nil,
                snapshot: RecoveredSnapshot(index: LogIndex(10), term: Term(2), bytes: Bytes("state"), live: []),
                missing: [LogIndex(3)], entries: [location], damaged: [LogIndex(11)]))
    }

    @Test func encodesRecoveryProgress() throws {
        let row =
            #""damaged":1,"entries":1,"entry_bytes":100,"last_index":11,"missing":1,"name":"q","#
            + #""repaired":0,"replayed":0,"snapshot_bytes":5,"snapshot_index":10,"vhost":"/""#
        try expect(QueueRecovery(name: "q", vhost: "/", recovered, leader: nil), #""caught_up":false"#, row)
        var report = RecoveryReport()
        report.segments = 3
        report.sealedSegments = 2
        report.bytesRead = 4_096
        let opening = DirectoryOpening(
            startedAt: WallTime(milliseconds: 1_000), duration: .milliseconds(12), incarnation: Incarnation(4),
            report: report)
        try expect(
            NodeRecovery(
                node: "a", opening, scrub: ScrubView(ScrubTotals(), RepairTotals()), metadata: nil,
                queues: [QueueRecovery(name: "q", vhost: "/", recovered, leader: nil)]),
            #""incarnation":4"#, #""node":"a""#, #""open_milliseconds":12"#,
            #""queues":[{"caught_up":false,\#(row)}]"#,
            #""scrub":{"bytes":0,"damaged_entries":0,"damaged_segments":0,"passes":0,"repaired_entries":0,"#
                + #""rewritten_records":0,"segments":0}"#, #""started_at":1000"#,
            #""store":{"bytes_read":4096,"clean_stop":false,"damaged_records":0,"frames":0,"lost_frames":0,"#
                + #""records":0,"sealed_segments":2,"segments":3,"torn_bytes":0}"#)
    }

    /// An event's JSON without its number and time, which are the same for all.
    private func expect(_ event: JournalEvent, _ members: String...) throws {
        var journal = EventJournal()
        journal.note(event, at: .zero)
        let record = try #require(journal.records(after: 0).first)
        let view = EventView(record, at: 5) { "warren-\($0.rawValue)" }
        let all = (members + [#""microseconds":5"#, #""sequence":1"#]).sorted()
        #expect(try json(view) == "{" + all.joined(separator: ",") + "}")
    }

    @Test func encodesEvents() throws {
        try expect(
            .nodeUp(NodeID(2), Incarnation(7)), #""event":"node_up""#, #""incarnation":7"#, #""node":"warren-2""#)
        try expect(
            .nodeSuspected(NodeID(2), .silence(.milliseconds(312))), #""duration_microseconds":312000"#,
            #""event":"node_suspected""#, #""node":"warren-2""#, #""reason":"silence""#)
        for (reason, word) in [
            (SuspicionReason.linkReset, "link_reset"), (.neverHeard, "never_heard"), (.stopping, "stopping"),
            (.newIncarnation(Incarnation(3)), "new_incarnation"),
        ] {
            try expect(
                .nodeSuspected(NodeID(3), reason), #""event":"node_suspected""#, #""node":"warren-3""#,
                #""reason":"\#(word)""#)
        }
        try expect(.stoodStill(.seconds(1)), #""duration_microseconds":1000000"#, #""event":"stood_still""#)
        for (event, word) in [
            (JournalEvent.campaigned(GroupID(9), Term(4)), "campaigned"),
            (.elected(GroupID(9), Term(4), after: nil), "elected"),
            (.committed(GroupID(9), Term(4)), "committed"), (.steppedDown(GroupID(9), Term(4)), "stepped_down"),
        ] {
            try expect(event, #""event":"\#(word)""#, #""group":9"#, #""term":4"#)
        }
        for (isUp, word) in [(false, "lost"), (true, "stepped_down")] {
            try expect(
                .elected(GroupID(9), Term(4), after: LostLeader(node: NodeID(1), isUp: isUp, gap: .milliseconds(58))),
                #""event":"elected""#, #""gap_microseconds":58000"#, #""group":9"#, #""node":"warren-1""#,
                #""reason":"\#(word)""#, #""term":4"#)
        }
        try expect(
            .allLed(groups: 12, after: .milliseconds(40)), #""duration_microseconds":40000"#, #""event":"all_led""#,
            #""groups":12"#)
        try expect(
            .membersChanged(GroupID(9), [NodeID(1), NodeID(4)]), #""event":"members_changed""#, #""group":9"#,
            #""members":["warren-1","warren-4"]"#)
        try expect(.nodeJoined(NodeID(4)), #""event":"node_joined""#, #""node":"warren-4""#)
        try expect(.nodeLeft(NodeID(1)), #""event":"node_left""#, #""node":"warren-1""#)
        try expect(.alarmRaised(.memory), #""event":"alarm_raised""#, #""resource":"memory""#)
        try expect(.alarmCleared(.disk), #""event":"alarm_cleared""#, #""resource":"disk""#)
        var journal = EventJournal()
        journal.note(.stoodStill(.zero), at: .zero)
        try expect(
            JournalView(node: "n", first: journal.first, next: journal.next, leaderless: 3), #""events":[]"#,
            #""first_sequence":1"#,
            #""leaderless_groups":3"#, #""microseconds":0"#, #""next_sequence":2"#, #""node":"n""#)
    }

    @Test func nodes() throws {
        var node = NodeStatus()
        (node.name, node.running) = ("a", true)
        (node.client_address, node.management_address, node.peer_address) = ("c", "m", "p")
        let plugins =
            #""enabled_plugins":["rabbitmq_consistent_hash_exchange","rabbitmq_delayed_message_exchange","#
            + #""rabbitmq_event_exchange","rabbitmq_federation","rabbitmq_federation_management","#
            + #""rabbitmq_management","rabbitmq_prometheus","rabbitmq_random_exchange","#
            + #""rabbitmq_recent_history_exchange","rabbitmq_shovel","rabbitmq_shovel_management"]"#
        // A node that has not reported its resources has no resource fields.
        try expect(
            node, #""client_address":"c""#, #""cluster_leader":false"#, plugins, #""management_address":"m""#,
            #""mem_calculation_strategy":"rss""#, #""name":"a""#, #""partitions":[]"#, #""peer_address":"p""#,
            #""rates_mode":"basic""#, #""running":true"#, #""type":"disc""#)
        node.show(
            NodeResources(
                reading: ResourceReading(memoryUsed: 5, diskFree: 7), limits: ResourceLimits(memory: 6, diskFree: 8),
                alarms: .disk))
        try expect(
            node, #""client_address":"c""#, #""cluster_leader":false"#, #""disk_free":7"#, #""disk_free_alarm":true"#,
            #""disk_free_limit":8"#, plugins, #""management_address":"m""#, #""mem_alarm":false"#,
            #""mem_calculation_strategy":"rss""#, #""mem_limit":6"#, #""mem_used":5"#, #""name":"a""#,
            #""partitions":[]"#, #""peer_address":"p""#, #""rates_mode":"basic""#,
            #""running":true"#,
            #""type":"disc""#)
    }

    @Test func nodesThatAreNotReady() throws {
        let own =
            #"{"being_drained":false,"cluster_links":[],"id":3,"name":"c","not_ready":"why","os_pid":"1","#
            + #""processors":2,"product_version":"0","rejoining":{"queues":22,"whole":19},"#
            + #""set_aside":["d/set-aside-1"],"sockets_used":0,"uptime":5}"#
        let figures = try JSONDecoder().decode(NodeOwnStatistics.self, from: Data(own.utf8))
        #expect(try json(figures) == own)
        var node = NodeStatus()
        node.show(figures)
        node.not_linked = ["a"]
        let text = try json(node)
        for member in [
            #""not_linked":["a"]"#, #""not_ready":"why""#, #""rejoining":{"queues":22,"whole":19}"#,
            #""set_aside":["d/set-aside-1"]"#,
        ] { #expect(text.contains(member)) }
    }
}
