import AMQP
import Gateway
import LogStore
import NodeTypes
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Testing
import Topology

/// Memory and disk alarms: when they are raised, and which clients they block.
@Suite struct AlarmTests {
    // MARK: Measuring

    private func reading(memory: UInt64? = nil, disk: UInt64? = nil) -> ResourceReading {
        ResourceReading(memoryUsed: memory, diskFree: disk)
    }

    @Test func alarmIsRaisedAtTheLimitAndClearsWithHysteresis() {
        var monitor = ResourceMonitor(ResourceLimits(memory: 1_000, diskFree: 100))
        #expect(monitor.observe(reading(memory: 999, disk: 101)) == [])
        #expect(monitor.observe(reading(memory: 1_000, disk: 101)) == .memory)
        #expect(monitor.observe(reading(memory: 950, disk: 100)) == .disk)
        #expect(monitor.state.alarms == [.memory, .disk])
        #expect(monitor.observe(reading(memory: 949, disk: 110)) == .memory)
        #expect(monitor.state.alarms == .disk)
        #expect(monitor.observe(reading(memory: 999, disk: 111)) == .disk)
        #expect(monitor.state.alarms == [])
    }

    @Test func lackOfLogSpaceRaisesADiskAlarmRegardlessOfReadings() {
        var monitor = ResourceMonitor(ResourceLimits(memory: 1_000, diskFree: 100))
        #expect(monitor.observe(reading(memory: 1, disk: 500)) == [])
        #expect(monitor.observe(logSpace: .short) == .disk)
        #expect(monitor.observe(logSpace: .exhausted) == [])
        #expect(monitor.observe(reading(memory: 1, disk: 500)) == [] && monitor.state.alarms == .disk)
        #expect(monitor.observe(reading(disk: 50)) == [])
        // The alarm clears only when both the log space and the disk reading have recovered.
        #expect(monitor.observe(logSpace: .sufficient) == [] && monitor.state.alarms == .disk)
        #expect(monitor.observe(logSpace: .short) == [] && monitor.observe(reading(disk: 500)) == [])
        #expect(monitor.observe(logSpace: .sufficient) == .disk && monitor.state.alarms == [])
    }

    @Test func missingReadingsLeaveAlarmsUnchanged() {
        var monitor = ResourceMonitor(ResourceLimits(memory: 1_000, diskFree: 100))
        #expect(monitor.observe(reading()) == [])
        #expect(monitor.observe(reading(memory: 2_000, disk: 0)) == [.memory, .disk])
        #expect(monitor.observe(reading()) == [])
        #expect(monitor.state.reading == reading(memory: 2_000, disk: 0))
    }

    @Test func handlesZeroAndMaximumLimits() {
        var none = ResourceMonitor(ResourceLimits())
        #expect(none.observe(reading(memory: .max - 1, disk: 1)) == [])
        // As in RabbitMQ, a watermark of 0 holds all publishers back.
        var all = ResourceMonitor(ResourceLimits(memory: 0, diskFree: .max))
        #expect(all.observe(reading(memory: 0, disk: .max)) == [.memory, .disk])
        #expect(ResourceLimit.relative(1_000).bytes(memory: .max) == .max)
    }

    @Test func alarmReasonsMatchRabbitMQ() {
        #expect(ResourceAlarms.memory.reason == "low on memory" && ResourceAlarms.disk.reason == "low on disk")
        #expect(ResourceAlarms([.memory, .disk]).reason == "low on memory & disk")
        #expect(ResourceAlarms().reason == nil)
    }

    @Test(
        arguments: [
            // Nothing limits the machine's memory.
            (["/proc/meminfo": "MemTotal:  4 kB\nMemFree: 1 kB\n"], 4_096),
            (
                [
                    "/proc/meminfo": "MemTotal:  4 kB\n", "/proc/self/cgroup": "0::/\n",
                    "/sys/fs/cgroup/memory.max": "max\n",
                ], 4_096
            ),
            // cgroup v2: a limit on the process's own group, on a parent group, and in a container.
            (
                [
                    "/proc/meminfo": "MemTotal: 4 kB\n", "/proc/self/cgroup": "0::/a/b\n",
                    "/sys/fs/cgroup/a/b/memory.max": "99\n",
                ], 99
            ),
            (
                [
                    "/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/b/memory.max": "99",
                    "/sys/fs/cgroup/a/memory.max": "9",
                ], 9
            ),
            (["/proc/self/cgroup": "0::/../x\n", "/sys/fs/cgroup/memory.max": "7\n"], 7),
            // cgroup v1, which represents "unlimited" as a very high limit.
            (
                [
                    "/proc/meminfo": "MemTotal: 4 kB\n", "/proc/self/cgroup": "5:cpu:/\n4:hugetlb,memory:/d\n",
                    "/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n",
                ], 4_096
            ),
            (
                [
                    "/proc/meminfo": "MemTotal: 4 kB\n", "/proc/self/cgroup": "4:memory:/d\n",
                    "/sys/fs/cgroup/memory/d/memory.limit_in_bytes": "12\n",
                ], 12
            ),
            (
                [
                    "/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/memory.max": "max\n",
                    "/sys/fs/cgroup/memory.high": "7\n",
                ],
                7
            ),
            ([:], nil), (["/proc/meminfo": "MemTotal: many\n", "/proc/self/cgroup": "nonsense\n0::\n::"], nil),
        ] as [([String: String], UInt64?)])
    func readsTheMemoryLimitFromProcAndCgroups(files: [String: String], bytes: UInt64?) {
        #expect(SystemMemory.available { files[$0] } == bytes)
    }

    @Test(
        arguments: [
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "max 100000\n"], 16),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "250000 100000\n"], 3),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "6400000 100000\n"], 16),
            (
                [
                    "/proc/self/cgroup": "0::/a/b\n", "/sys/fs/cgroup/a/cpu.max": "400000 100000\n",
                    "/sys/fs/cgroup/a/b/cpu.max": "800000 100000\n",
                ], 4
            ),
            (
                [
                    "/proc/self/cgroup": "3:cpu,cpuacct:/a\n", "/sys/fs/cgroup/cpu/a/cpu.cfs_quota_us": "50000\n",
                    "/sys/fs/cgroup/cpu/a/cpu.cfs_period_us": "100000\n", "/sys/fs/cgroup/cpu/cpu.cfs_quota_us": "-1\n",
                    "/sys/fs/cgroup/cpu/cpu.cfs_period_us": "100000\n",
                ], 1
            ),
            (["/proc/self/cgroup": "0::/\n", "/sys/fs/cgroup/cpu.max": "1 0"], 16), ([:], 16),
            (["/proc/self/status": "Name:\twarren\nCpus_allowed:\t01,000000f3\nCpus_allowed_list:\t0-1,4-7,32\n"], 7),
        ] as [([String: String], Int)])
    func readsTheProcessorCountFromProcAndCgroups(files: [String: String], processors: Int) {
        #expect(ControlGroup.processors(online: 16) { files[$0] } == processors)
    }

    @Test func readsTheResidentSet() {
        #expect(SystemMemory.resident(statm: "900 25 3 1 0 7 0\n", pageSize: 4_096) == 102_400)
        #expect(SystemMemory.resident(statm: "900", pageSize: 4_096) == nil)
        #expect(SystemMemory.resident(statm: "1 \(UInt64.max)", pageSize: 4_096) == nil)
    }

    // MARK: A cluster

    private static let lowDisk = ResourceReading(memoryUsed: 10, diskFree: 10)
    private static let healthy = ResourceReading(memoryUsed: 10, diskFree: 10_000)

    private func cluster(_ nodes: UInt16) -> TestCluster {
        var configuration = BrokerConfiguration()
        configuration.resourceLimits = ResourceLimits(memory: 1_000, diskFree: 1_000)
        return TestCluster(nodes: nodes, configuration: configuration)
    }

    private func client(_ cluster: TestCluster, node: Int = 1) -> TestClient {
        TestClient.open(cluster, node: node, properties: ["capabilities": .table(["connection.blocked": true])])
    }

    /// Gives a node a resource reading, and delivers the resulting messages.
    private func reportResources(_ cluster: TestCluster, _ node: Int, _ reading: ResourceReading) {
        cluster[node].gateway.alarms.observe(reading)
        cluster.run()
    }

    /// The reasons of the `connection.blocked` methods that the client has received.
    private func blockedReasons(_ client: TestClient) -> [String] {
        client.readMethods().compactMap { method in
            if case .connectionBlocked(let blocked) = method { blocked.reason } else { nil }
        }
    }

    @Test func alarmBlocksPublishers() {
        let cluster = cluster(1)
        let client = client(cluster)
        reportResources(cluster, 1, AlarmTests.lowDisk)
        #expect(client.read() == [] && client.isReading)
        client.publish("a", key: "nowhere")
        #expect(blockedReasons(client) == ["low on disk"] && client.isBlocked)
        #expect(cluster[1].gateway.connectionSnapshots().map(\.state) == ["blocked"])
        reportResources(cluster, 1, AlarmTests.healthy)
        #expect(client.read() == ["connection.unblocked"] && !client.isBlocked)
        #expect(cluster[1].gateway.connectionSnapshots().map(\.state) == ["running"])
        reportResources(cluster, 1, ResourceReading(memoryUsed: 1_000, diskFree: 1))
        client.publish("a", key: "nowhere")
        #expect(blockedReasons(client) == ["low on memory & disk"])
    }

    @Test func alarmOnOneNodeBlocksPublishersOnAllNodes() {
        let cluster = cluster(3)
        let clients = (1...3).map { client(cluster, node: $0) }
        reportResources(cluster, 2, AlarmTests.lowDisk)
        for client in clients {
            client.publish("a", key: "nowhere")
            #expect(blockedReasons(client) == ["low on disk"] && client.isBlocked)
        }
        for node in 1...3 { #expect(cluster[node].gateway.alarms.alarmedNodes == [NodeID(2)]) }
        #expect(cluster[3].gateway.alarms.resources(of: NodeID(2))?.reading == AlarmTests.lowDisk)
        reportResources(cluster, 2, AlarmTests.healthy)
        for client in clients { #expect(client.read() == ["connection.unblocked"] && !client.isBlocked) }
        #expect(cluster[3].gateway.alarms.alarmedNodes == [])
    }

    @Test func lackOfLogSpaceBlocksPublishersImmediately() {
        let cluster = cluster(3)
        let clients = (1...3).map { client(cluster, node: $0) }
        reportResources(cluster, 2, AlarmTests.healthy)
        cluster[2].gateway.receive(.logSpaceChanged(.short))
        cluster.run()
        for client in clients {
            client.publish("a", key: "nowhere")
            #expect(blockedReasons(client) == ["low on disk"] && client.isBlocked)
        }
        cluster[2].gateway.receive(.logSpaceChanged(.sufficient))
        cluster.run()
        for client in clients { #expect(client.read() == ["connection.unblocked"] && !client.isBlocked) }
    }

    @Test func publishersStayBlockedUntilAllAlarmsClear() {
        let cluster = cluster(3)
        let client = client(cluster)
        for node in [2, 3] { reportResources(cluster, node, AlarmTests.lowDisk) }
        client.publish("a", key: "nowhere")
        #expect(client.read() == ["connection.blocked"])
        reportResources(cluster, 2, AlarmTests.healthy)
        #expect(client.read() == [] && client.isBlocked)
        reportResources(cluster, 3, AlarmTests.healthy)
        #expect(client.read() == ["connection.unblocked"] && !client.isBlocked)
    }

    @Test func peerAlarmClearsOnDisconnectAndReturnsOnReconnect() {
        let cluster = cluster(2)
        let client = client(cluster)
        reportResources(cluster, 2, AlarmTests.lowDisk)
        client.publish("a", key: "nowhere")
        #expect(client.read() == ["connection.blocked"])
        cluster.reset(1, 2)
        #expect(client.read() == ["connection.unblocked"] && !client.isBlocked)
        #expect(cluster[1].gateway.alarms.resources(of: NodeID(2)) == nil)
        cluster[2].gateway.receive(.liveness(.up(NodeID(1), Incarnation(1))))
        cluster.run()
        client.publish("a", key: "nowhere")
        #expect(client.read() == ["connection.blocked"] && client.isBlocked)
    }

    @Test func lateReportFromADisconnectedNodeRaisesNoAlarm() {
        let cluster = cluster(3)
        cluster.reportLinkDown(2, at: 1)
        reportResources(cluster, 2, AlarmTests.lowDisk)
        #expect(cluster[1].gateway.alarms.alarmedNodes == [] && cluster[3].gateway.alarms.alarmedNodes == [NodeID(2)])
    }

    @Test func alarmStateIsResentPeriodically() {
        let cluster = cluster(2)
        reportResources(cluster, 2, AlarmTests.lowDisk)
        cluster.reset(1, 2)
        #expect(cluster[1].gateway.alarms.alarmedNodes == [])
        // The state is not resent with every reading.
        reportResources(cluster, 2, AlarmTests.lowDisk)
        #expect(cluster[1].gateway.alarms.alarmedNodes == [])
        cluster.tick(1_000)
        reportResources(cluster, 2, AlarmTests.lowDisk)
        #expect(cluster[1].gateway.alarms.alarmedNodes == [NodeID(2)])
    }

    @Test func nodeAnswersAPeersFirstReportWithItsOwnAlarms() {
        let cluster = cluster(2)
        reportResources(cluster, 2, AlarmTests.lowDisk)
        cluster.reset(1, 2)
        cluster[1].gateway.receive(.liveness(.up(NodeID(2), Incarnation(1))))
        cluster.run()
        #expect(cluster[1].gateway.alarms.alarmedNodes == [NodeID(2)])
    }

    @Test func alarmBlocksOnlyPublishing() {
        let cluster = cluster(1)
        let publisher = client(cluster)
        publisher.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        for body in ["a", "b", "c", "d"] { publisher.publish(body, key: "q") }
        let consumer = client(cluster)
        reportResources(cluster, 1, AlarmTests.lowDisk)
        publisher.publish("e", key: "q")
        #expect(publisher.isBlocked)

        consumer.send(.basicGet(BasicGet(queue: "q")))
        #expect(consumer.read() == ["get-ok 1 of 3 [a]"])
        consumer.send(.basicAck(BasicAck(deliveryTag: 1)))
        consumer.send(.basicQos(BasicQos(prefetchCount: 1)))
        consumer.send(.basicConsume(BasicConsume(queue: "q", consumerTag: "t")))
        #expect(consumer.read() == ["basic.qos-ok", "consume-ok t", "deliver t 2 [b]"])
        consumer.send(.basicAck(BasicAck(deliveryTag: 2)))
        #expect(consumer.read() == ["deliver t 3 [c]"])
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
        consumer.send(.queuePurge(QueuePurge(queue: "q")))
        #expect(consumer.read() == ["purge-ok 1"])
        #expect(cluster.queue("q")?.machine.messagesReady == 0)
        consumer.send(.queueDelete(QueueDelete(queue: "q")))
        #expect(consumer.read().contains("delete-ok 0"))
        #expect(consumer.isReading)
    }

    @Test func blockedPublishesAreBufferedUpToALimit() {
        let cluster = cluster(1)
        let client = client(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        reportResources(cluster, 1, AlarmTests.lowDisk)
        var count = 0
        while client.isReading && count < 100 {
            client.publish(String(repeating: "x", count: 50_000), key: "q")
            count += 1
        }
        #expect(count == 21 && cluster.queue("q")?.machine.messagesReady == 0)
        reportResources(cluster, 1, AlarmTests.healthy)
        #expect(client.isReading && cluster.queue("q")?.machine.messagesReady == 21)
    }

    @Test func blockedPublishOfADisconnectedClientIsStoredAfterTheAlarm() {
        let cluster = cluster(1)
        let client = client(cluster)
        client.send(.queueDeclare(QueueDeclare(queue: "q", durable: true)))
        reportResources(cluster, 1, AlarmTests.lowDisk)
        client.publish("a", key: "q")
        client.disconnect()
        cluster.tick(120_000)
        reportResources(cluster, 1, AlarmTests.healthy)
        #expect(cluster.queue("q")?.machine.messagesReady == 1)
        #expect(cluster[1].gateway.connectionSnapshots().isEmpty)
    }

    @Test func aBlockedConnectionCanBeClosed() {
        let cluster = cluster(1)
        let client = client(cluster)
        reportResources(cluster, 1, AlarmTests.lowDisk)
        client.publish("a", key: "nowhere")
        #expect(client.read() == ["connection.blocked"] && client.isBlocked)
        cluster[1].gateway.shutDown()
        #expect(client.read().first?.hasPrefix("connection.close 320") == true && client.isReading)
        client.send(.connectionCloseOk(ConnectionCloseOk()), channel: 0)
        #expect(client.isClosed)
    }

    @Test func resourceReportRoundTrips() throws {
        for resources in [
            NodeResources(reading: AlarmTests.lowDisk, limits: ResourceLimits(memory: 5, diskFree: 6), alarms: [.disk]),
            NodeResources(reading: ResourceReading(memoryUsed: nil, diskFree: nil), limits: ResourceLimits()),
        ] {
            var writer = ByteWriter()
            GatewayMessage.resources(resources).encode(into: &writer)
            let decoded = try writer.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                return try GatewayMessage(decoding: &reader)
            }
            guard case .resources(let back) = decoded else {
                Issue.record("another message came out")
                return
            }
            #expect(back == resources)
        }
    }
}
