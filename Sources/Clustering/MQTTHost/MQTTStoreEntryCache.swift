import LogStore
import MQTT
import MQTTStore
import Primitives
import Replication

/// Reads and caches log entries for an MQTT store's leader, whose sessions may need messages anywhere in the log.
///
/// Waiters are grouped by entry, so that thousands of sessions that need the same entry cause one read.
final class MQTTStoreEntryCache {
    /// The limit in bytes on one read, and on the cache.
    private static let limit = 4 << 20
    /// How long entries stay cached, and the delay before a failed read is retried.
    static let pause = Interval.seconds(1)

    private let replica: ReplicaHandle
    private var cache: [LogIndex: Entry] = [:]
    private var evictionOrder = Ring<LogIndex>()
    private var cachedBytes = 0
    private var waiters: [LogIndex: [() -> Void]] = [:]
    private var wantedIndices = Ring<LogIndex>()
    private var pendingRead: (id: UInt64, indices: [LogIndex])?
    private var failedIndices: [LogIndex] = []

    init(_ replica: ReplicaHandle) { self.replica = replica }

    var needsTimer: Bool { !cache.isEmpty || !failedIndices.isEmpty }

    /// Returns nil if the message's entry is not in memory.
    func content(of message: StoredMessage) -> MQTTMessage? { entry(at: message.index).flatMap(message.content(in:)) }

    private func entry(at index: LogIndex) -> Entry? { replica.cachedEntry(at: index) ?? cache[index] }

    /// Requests entries, and calls `resume` when the first has arrived or must be requested again. The others are read
    /// ahead, as far as the cache can hold them.
    func read(_ indices: some Sequence<LogIndex>, then resume: @escaping () -> Void) {
        var size = 0
        for (position, index) in indices.enumerated() where position == 0 || entry(at: index) == nil {
            size += Int(replica.location(of: index)?.length ?? 0)
            guard position == 0 || size <= MQTTStoreEntryCache.limit / 2 else { break }
            if waiters[index] == nil {
                waiters[index] = []
                wantedIndices.append(index)
            }
            if position == 0 { waiters[index]?.append(resume) }
        }
    }

    /// Starts the next read, unless one is in progress.
    func start() {
        guard pendingRead == nil else { return }
        var locations: [EntryLocation] = []
        var size = 0
        while size < MQTTStoreEntryCache.limit, let index = wantedIndices.popFirst() {
            guard let location = replica.location(of: index) else {
                failedIndices.append(index)
                continue
            }
            locations.append(location)
            size += Int(location.length)
        }
        locations.sort { $0.index < $1.index }
        if !locations.isEmpty { pendingRead = (replica.read(locations), locations.map(\.index)) }
    }

    func finish(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) {
        guard let indices = pendingRead?.indices, pendingRead?.id == id else { return }
        pendingRead = nil
        switch result {
        case .success(let entries):
            while cachedBytes > MQTTStoreEntryCache.limit, let oldest = evictionOrder.popFirst() {
                cachedBytes -= cache.removeValue(forKey: oldest)?.bytes.count ?? 0
            }
            for entry in entries where cache.updateValue(entry, forKey: entry.index) == nil {
                evictionOrder.append(entry.index)
                cachedBytes += entry.bytes.count
            }
            resume(indices)
        case .failure(.damaged(let location)):
            // One damaged entry must not hold up the sessions that need the others.
            replica.reportDamage(at: location)
            for index in indices {
                if index == location.index { failedIndices.append(index) } else { wantedIndices.append(index) }
            }
        case .failure: failedIndices += indices
        }
    }

    /// Empties the cache, and lets the waiters for failed entries try again.
    func timerFired() {
        cache = [:]
        evictionOrder = Ring()
        cachedBytes = 0
        let indices = failedIndices
        failedIndices = []
        resume(indices)
    }

    private func resume(_ indices: [LogIndex]) {
        for index in indices {
            for waiter in waiters.removeValue(forKey: index) ?? [] { waiter() }
        }
    }
}
