import Primitives
import Topology

extension PureCore {
    /// Publishes to a topic exchange with so many bindings, each of one queue, where one of them matches.
    static func route(_ count: Int, bindings: Int) throws {
        var topology = Topology()
        var index: UInt64 = 0
        func apply(_ commands: [TopologyCommand]) {
            var writer = ByteWriter()
            for command in commands { TopologyRequest(id: .none, command: command).encode(into: &writer) }
            index += 1
            let entry = writer.take().withUnsafeBytes { headers in
                Entry(
                    kind: .commands, group: .topology, index: LogIndex(index), term: Term(1),
                    timestamp: WallTime(milliseconds: index), headers: headers,
                    bodies: UnsafeRawBufferPointer(start: nil, count: 0))
            }
            _ = topology.apply(entry)
        }
        apply([.bootstrap(TopologyBootstrap(user: UserRecord(name: "guest", passwordHash: nil)))])
        apply(
            (0..<10).map { queue in
                .declareQueue(
                    QueueDeclaration(
                        vhost: "/", name: "q\(queue)", durable: true, autoDelete: false,
                        placement: .quorum(members: [NodeID(1)], preferredLeader: NodeID(1))))
            })
        for start in stride(from: 0, to: bindings, by: 1_000) {
            apply(
                (start..<min(start + 1_000, bindings)).map { number in
                    .bind(
                        Binding(
                            vhost: "/", source: "amq.topic", destination: .queue("q\(number % 10)"),
                            routingKey: "device.\(number).*.temperature"))
                })
        }
        guard let vhost = topology.virtualHostRef("/"),
            let exchange = Bytes("amq.topic").withUnsafeBytes({ topology.exchangeRef($0, in: vhost) })
        else { throw CostFailure("there is no topic exchange") }
        let keys = (0..<10).map { Bytes("device.\($0 * (bindings / 10)).kitchen.temperature") }
        var buffer = RouteBuffer()
        for number in 0..<count {
            keys[number % 10].withUnsafeBytes { _ = topology.route(exchange, in: vhost, key: $0, into: &buffer) }
            guard buffer.targets.count == 1 else { throw CostFailure("\(buffer.targets.count) queues of one") }
        }
    }
}
