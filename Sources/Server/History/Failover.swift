package import Primitives

/// The time for which queues were unavailable after they lost their leader. Times are in microseconds.
///
/// Each node records the elections that it won, so one failover usually consists of several records.
/// ``FailoverLog/incidents`` combines them.
package struct Failover: Hashable, Sendable {
    /// The stages of one group's failover, all measured on the new leader's monotonic clock.
    package struct Stages: Hashable, Sendable {
        /// From the old leader's last message until it was suspected of failure.
        package var detection: Int
        /// From then until a new leader was elected.
        package var election: Int
        /// From then until the new leader committed its first entry, and could confirm messages.
        package var recovery: Int

        package var total: Int { detection + election + recovery }

        package init(detection: Int, election: Int, recovery: Int) {
            self.detection = detection
            self.election = election
            self.recovery = recovery
        }
    }

    /// The largest time that is accepted from a peer. Sums of such times cannot overflow.
    private static let maxMicroseconds: UInt64 = 1 << 58

    /// The previous leader.
    package var node: NodeID
    /// Why the leader was replaced, as the events API names it, such as `silence` or `link_reset`.
    package var reason: String
    /// The start of the detection stage, in microseconds since 1970.
    package var began: Int
    /// The stages of the slowest queue, or of the metadata if no queue was affected.
    package var stages: Stages
    /// The number of queues that elected a new leader.
    package var queues: Int
    /// The total failover time of the fastest queue.
    package var fastest: Int
    /// The total failover time of the metadata group; nil if it kept its leader.
    package var metadata: Int?
    /// The name and virtual host of the slowest queue. Both are empty if they are not known.
    package var queue: String
    package var vhost: String

    package init(of node: NodeID, reason: String, began: Int, _ stages: Stages, queue: String, vhost: String) {
        self.node = node
        self.reason = reason
        self.began = began
        self.stages = stages
        queues = 1
        fastest = stages.total
        self.queue = queue
        self.vhost = vhost
    }

    package init(ofMetadata node: NodeID, reason: String, began: Int, _ stages: Stages) {
        self.init(of: node, reason: reason, began: began, stages, queue: "", vhost: "")
        queues = 0
        metadata = stages.total
    }

    mutating func add(_ other: Failover) {
        if other.queues > 0 {
            if queues == 0 || other.stages.total > stages.total {
                reason = other.reason
                stages = other.stages
                queue = other.queue
                vhost = other.vhost
            }
            fastest = queues == 0 ? other.fastest : min(fastest, other.fastest)
        }
        began = min(began, other.began)
        queues = min(queues + other.queues, Int(Failover.maxMicroseconds))
        metadata = [metadata, other.metadata].compactMap { $0 }.max()
    }

    /// A total order, oldest first, so that all nodes drop the same records and combine them in the same way.
    func precedes(_ other: Failover) -> Bool {
        (began, node, stages.total, queues, vhost, queue)
            < (other.began, other.node, other.stages.total, other.queues, other.vhost, other.queue)
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(node.rawValue)
        let numbers = [began, stages.detection, stages.election, stages.recovery, queues, fastest]
        for number in numbers + [metadata.map { $0 + 1 } ?? 0] { writer.writeVarint(UInt64(clamping: number)) }
        for text in [reason, queue, vhost] { writer.writeLengthPrefixed(text) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        func number() throws(DecodingFailure) -> Int {
            let value = try reader.readVarint()
            guard value <= Failover.maxMicroseconds else { throw .invalid("a number in a failover record") }
            return Int(value)
        }
        node = NodeID(rawValue: try reader.read(UInt16.self))
        began = try number()
        stages = Stages(detection: try number(), election: try number(), recovery: try number())
        queues = try number()
        fastest = try number()
        let metadataPlusOne = try number()
        metadata = metadataPlusOne == 0 ? nil : metadataPlusOne - 1
        reason = try reader.readString()
        queue = try reader.readString()
        vhost = try reader.readString()
    }
}
