import Primitives

/// The clients whose wills have been published and not yet forwarded.
///
/// A client is identified by the checksum of its identifier, which may be long. A collision only makes another client
/// wait. Version 1 of a store does not record the clients, so its wills may belong to any client.
struct PendingWills: Sendable {
    /// The maximum size of one pending will in a snapshot.
    static let snapshotSize = 16

    /// By delivery number in the session `StoredSession.wills`.
    private var owners: [UInt64: UInt32] = [:]
    private var counts: [UInt32: Int] = [:]

    var count: Int { owners.count }

    private static func key(_ clientID: Bytes) -> UInt32 { CRC32C.checksum(clientID) }

    mutating func add(_ delivery: UInt64, of clientID: Bytes) { add(delivery, key: PendingWills.key(clientID)) }

    private mutating func add(_ delivery: UInt64, key: UInt32) {
        owners[delivery] = key
        counts[key, default: 0] += 1
    }

    mutating func remove(_ delivery: UInt64) {
        guard let key = owners.removeValue(forKey: delivery), let count = counts[key] else { return }
        counts[key] = count > 1 ? count - 1 : nil
    }

    /// - Parameter total: the number of all pending wills, including those without a known client.
    func mayContain(_ clientID: Bytes, total: Int) -> Bool {
        total > owners.count || !counts.isEmpty && counts[PendingWills.key(clientID)] != nil
    }

    func encode(into writer: inout ByteWriter) {
        writer.put(owners.sorted { $0.key < $1.key }) { writer, owner in
            writer.put(owner.key)
            writer.write(owner.value)
        }
    }
}

extension PendingWills {
    /// - Parameter queue: the queue of the session `StoredSession.wills`.
    init(decoding reader: inout ByteReader, in queue: DeliveryQueue?) throws(DecodingFailure) {
        for _ in 0..<(try reader.count()) {
            let delivery: UInt64 = try reader.number()
            guard queue?[delivery] != nil, owners[delivery] == nil else { throw .invalid("pending will") }
            add(delivery, key: try reader.read())
        }
    }
}
