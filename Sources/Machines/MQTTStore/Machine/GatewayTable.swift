package import Primitives

/// The store's state for one incarnation of a gateway.
package struct GatewayRecord: Sendable {
    /// The number of its last applied command.
    package internal(set) var applied: UInt64 = 0
    /// The outcomes other than `done` that the gateway may not have seen, in ascending order.
    package internal(set) var outcomes = Ring<(sequence: UInt64, outcome: MQTTStoreOutcome)>()
    /// The sessions of its connections, by connection number.
    package internal(set) var sessions: [UInt64: UInt64] = [:]
}

/// Tracks the gateways that have sent commands, so that each command takes effect once and in order.
package struct GatewayTable: Sendable {
    package internal(set) var records: [GatewayID: GatewayRecord] = [:]
    /// The newest process of each node. `records` holds only gateways of these processes.
    package internal(set) var incarnations: [NodeID: Incarnation] = [:]

    package var nodesWithClients: [NodeID] {
        Set(records.filter { !$0.value.sessions.isEmpty }.keys.map(\.node)).sorted()
    }

    /// The record of a process, which is empty if the process has not sent a command.
    package subscript(sender: MQTTStoreBatch.Sender) -> GatewayRecord {
        (incarnations[sender.gateway.node] == sender.incarnation ? records[sender.gateway] : nil) ?? GatewayRecord()
    }

    /// The sessions of a node's connections, ascending.
    func sessions(on node: NodeID) -> [UInt64] {
        records.filter { $0.key.node == node }.values.flatMap(\.sessions.values).sorted()
    }

    /// Returns false for a batch from a stale incarnation, or after a gap. Otherwise drops the acknowledged outcomes.
    mutating func admit(_ batch: MQTTStoreBatch, from sender: MQTTStoreBatch.Sender) -> Bool {
        guard incarnations[sender.gateway.node] == sender.incarnation,
            batch.firstSequence <= (records[sender.gateway]?.applied ?? 0) + 1
        else { return false }
        var record = records.removeValue(forKey: sender.gateway) ?? GatewayRecord()
        precondition(record.outcomes.last?.sequence ?? 0 <= record.applied, "an unapplied command has an outcome")
        while let first = record.outcomes.first, first.sequence <= batch.answeredThrough { record.outcomes.popFirst() }
        if record.outcomes.isEmpty { record.outcomes.removeAll() }
        records[sender.gateway] = record
        return true
    }

    mutating func record(_ outcome: MQTTStoreOutcome, for gateway: GatewayID) {
        invariant(records[gateway] != nil, "a batch is admitted before its outcomes are recorded")
        guard let index = records.index(forKey: gateway) else { return }
        records.values[index].applied += 1
        if case .done = outcome { return }
        records.values[index].outcomes.append((records.values[index].applied, outcome))
    }
}

extension GatewayTable {
    /// The connections are not encoded, because the sessions name them.
    func encode(into writer: inout ByteWriter) {
        writer.put(incarnations.sorted { $0.key < $1.key }) {
            $0.put($1.key.rawValue)
            $0.put($1.value.rawValue)
        }
        writer.put(records.sorted { $0.key < $1.key }) { writer, entry in
            writer.put(entry.key)
            writer.put(entry.value.applied)
            writer.put(Array(entry.value.outcomes)) {
                $0.put($1.sequence)
                $1.outcome.encode(into: &$0)
            }
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let node = NodeID(try reader.number())
            incarnations[node] = Incarnation(try reader.number())
        }
        for _ in 0..<(try reader.count()) {
            let gateway = try reader.gateway()
            var record = GatewayRecord(applied: try reader.number())
            for _ in 0..<(try reader.count()) {
                let sequence: UInt64 = try reader.number()
                guard sequence > record.outcomes.last?.sequence ?? 0, sequence <= record.applied else {
                    throw .invalid("outcome")
                }
                record.outcomes.append((sequence, try MQTTStoreOutcome(decoding: &reader)))
            }
            guard incarnations[gateway.node] != nil else { throw .invalid("gateway") }
            records[gateway] = record
        }
    }
}
