import LogStore
import MQTTStore
import Primitives
import Replication

/// Frees mostly obsolete log entries of an MQTT store, by copying their remaining messages into new entries.
///
/// An entry stays on disk as long as any of its messages is needed. Without compaction, one small retained message
/// could pin a megabyte of delivered messages for ever.
struct LogCompactor {
    /// An entry is sparse if it is more than this many times the size of its live messages.
    private static let sparseFactor = 4
    /// The limits of one step: the bytes of entries read, and the number of messages examined.
    private static let readLimit = 4 << 20
    private static let scanLimit = 65_536

    /// The last message that has been examined.
    private var position: UInt64 = 0
    private var pendingRead: (id: UInt64, messages: [UInt64])?

    /// The largest entry size that is not sparse. Each message counts with its header, which a copy needs too.
    private static func sparseThreshold(of bytes: Int, messages: Int) -> Int { sparseFactor * (bytes + 128 * messages) }

    /// Whether the log holds too much garbage. All MQTT stores of a node share one allowance.
    static func isDue(_ messages: StoredMessages, _ service: MQTTStoreService) -> Bool {
        let configuration = service.host.configuration
        let allowance = 4 * configuration.snapshotThreshold / (configuration.shards * max(1, service.stores.count))
        return messages.pinnedBytes > allowance + sparseThreshold(of: messages.bytes, messages: messages.count)
    }

    mutating func start(_ messages: StoredMessages, _ replica: ReplicaHandle) {
        guard pendingRead == nil else { return }
        var locations: [LogIndex: EntryLocation] = [:]
        var ids: [UInt64] = []
        var size = 0
        var examinedCount = 0
        for message in messages.messages(after: position) {
            guard examinedCount < LogCompactor.scanLimit,
                size < LogCompactor.readLimit || locations[message.index] != nil
            else { break }
            position = message.id
            examinedCount += 1
            guard let use = messages.use(of: message.index),
                use.size > LogCompactor.sparseThreshold(of: use.liveBytes, messages: 1),
                let location = replica.location(of: message.index)
            else { continue }
            if locations.updateValue(location, forKey: message.index) == nil { size += use.size }
            ids.append(message.id)
        }
        if examinedCount == 0 { position = 0 }
        if !ids.isEmpty { pendingRead = (replica.read(locations.values.sorted { $0.index < $1.index }), ids) }
    }

    /// Completes a read, and returns the commands that copy its live messages.
    mutating func finish(
        _ id: UInt64, _ result: Result<[Entry], EntryReadFailure>, _ messages: StoredMessages, _ replica: ReplicaHandle
    ) -> MQTTStoreBatch? {
        guard let ids = pendingRead?.messages, pendingRead?.id == id else { return nil }
        pendingRead = nil
        if case .failure(.damaged(let location)) = result { replica.reportDamage(at: location) }
        let entries = Dictionary(((try? result.get()) ?? []).map { ($0.index, $0) }) { first, _ in first }
        let commands = ids.compactMap { id -> MQTTStoreCommand? in
            guard let message = messages[id], let entry = entries[message.index] else { return nil }
            return message.content(in: entry).map { .relocate(id: id, $0) }
        }
        return commands.isEmpty ? nil : MQTTStoreBatch(commands)
    }
}
