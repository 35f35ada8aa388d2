package import Primitives

/// The cluster's recent failovers. It is a set of records, so nodes can exchange and merge their logs in any order.
package struct FailoverLog: Hashable, Sendable {
    /// The number of records that are kept. A failover takes about one record for each surviving node.
    package static let capacity = 1_000
    /// Records about one node that begin within this many microseconds describe the same failover.
    private static let tolerance = 1_000_000
    private static let version: UInt8 = 1

    /// Oldest first.
    private var records: [Failover] = []

    package init() {}

    /// Combines one node's observations into as few records as possible.
    package init(observed: [Failover]) {
        records = FailoverLog.combine(observed.sorted { $0.precedes($1) }).suffix(FailoverLog.capacity)
    }

    package var isEmpty: Bool { records.isEmpty }

    /// One entry for each failover, oldest first.
    package var incidents: [Failover] { FailoverLog.combine(records) }

    private static func combine(_ records: [Failover]) -> [Failover] {
        var incidents: [Failover] = []
        var latest: [NodeID: Int] = [:]
        for record in records {
            if let index = latest[record.node], record.began - incidents[index].began <= tolerance {
                incidents[index].add(record)
            } else {
                latest[record.node] = incidents.count
                incidents.append(record)
            }
        }
        return incidents
    }

    package mutating func merge(_ other: FailoverLog) {
        records = Set(records).union(other.records).sorted { $0.precedes($1) }.suffix(FailoverLog.capacity)
    }

    /// - Parameter time: in seconds since 1970.
    mutating func forget(before time: Int) {
        records.removeAll { ($0.began + $0.stages.total) / 1_000_000 < time }
    }

    package var encoded: [UInt8] {
        var writer = ByteWriter()
        writer.write(FailoverLog.version)
        for record in records { record.encode(into: &writer) }
        return writer.withUnsafeBytes { [UInt8]($0) }
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        records = try bytes.withUnsafeBytes { bytes throws(DecodingFailure) in
            var reader = ByteReader(bytes)
            var records = [Failover]()
            guard try reader.read(UInt8.self) == FailoverLog.version else { throw .invalid("a failover log's version") }
            while !reader.isAtEnd {
                guard records.count < FailoverLog.capacity else { throw .invalid("a failover log's length") }
                records.append(try Failover(decoding: &reader))
            }
            return records.sorted { $0.precedes($1) }
        }
    }
}
