package import ManagementFormat
import Primitives
import Topology

/// The shovel on Warren that moves the messages of one queue.
package struct MigrationShovel: Sendable {
    private static let prefix = "migrate-"

    package let queue: QueueName
    /// Warren's `detailed_state`; `starting` while no node reports the shovel.
    let state: String
    let reason: String
    /// The messages that were moved since the shovel started on its current node.
    let forwarded: Int64
    let pending: Int64
    private let value: JSON

    var isPaused: Bool { state == "paused" }

    /// Returns a deterministic name, by which a later run finds the queue's shovel.
    package static func name(for queue: String) -> String {
        guard queue.utf8.count > 200 else { return prefix + queue }
        var start = String.UnicodeScalarView()
        start.append(contentsOf: queue.unicodeScalars.prefix(50))
        return "\(prefix)\(String(start))~\(CRC32C.checksum(Bytes(queue)))"
    }

    static func path(for queue: QueueName) -> [String] { ["parameters", "shovel", queue.vhost, name(for: queue.name)] }

    /// The value of the shovel's parameter. Both ends are predeclared, so the shovel creates nothing on RabbitMQ.
    package static func value(for queue: QueueName, sources: [SourceAddress], prefetch: Int) -> JSON {
        [
            "src-uri": .array(sources.map { .string($0.uri(vhost: queue.vhost)) }),
            "src-queue": .string(queue.name), "src-predeclared": true, "src-prefetch-count": .integer(Int64(prefetch)),
            "dest-uri": .string("amqp:///\(queue.vhost.percentEncoded)"), "dest-queue": .string(queue.name),
            "dest-predeclared": true, "dest-keep-routing": true, "ack-mode": "on-confirm",
            "reconnect-delay": .integer(1),
        ]
    }

    /// The queue that a shovel parameter moves; nil if a migration did not create the parameter.
    package static func queue(of parameter: JSON) -> QueueName? {
        guard let value = parameter["value"], let name = value["src-queue"]?.string,
            value["dest-queue"] == .string(name), parameter.string("name").hasSameBytes(as: self.name(for: name))
        else { return nil }
        return QueueName(vhost: parameter.string("vhost"), name: name)
    }

    /// Combines the answers of `/api/parameters/shovel` and `/api/shovels`, and leaves out all other shovels.
    package static func all(parameters: [JSON], statuses: [JSON]) -> [MigrationShovel] {
        func key(_ item: JSON) -> QueueName { QueueName(vhost: item.string("vhost"), name: item.string("name")) }
        let byName = Dictionary(statuses.map { (key($0), $0) }) { first, _ in first }
        return parameters.compactMap { parameter in
            guard let queue = queue(of: parameter) else { return nil }
            let status = byName[key(parameter)] ?? [:]
            return MigrationShovel(
                queue: queue,
                state: parameter["paused"] == true ? "paused" : status["detailed_state"]?.string ?? "starting",
                reason: status.string("reason"), forwarded: status["forwarded"]?.integer ?? 0,
                pending: status["pending"]?.integer ?? 0, value: parameter["value"] ?? .null)
        }
    }

    /// Whether the shovel lacks an address or has another prefetch count. Additional addresses are no reason to
    /// restart it: they may belong to a RabbitMQ node that is down at the moment.
    package func isOutdated(by wantedValue: JSON) -> Bool {
        !Set(wantedValue.items("src-uri")).isSubset(of: value.items("src-uri"))
            || value["src-prefetch-count"] != wantedValue["src-prefetch-count"]
    }
}
