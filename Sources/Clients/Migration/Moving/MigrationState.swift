package import ManagementFormat

/// A snapshot of the selected queues on both brokers and their shovels, with the shovels to start and to stop.
package struct MigrationState: Sendable {
    /// Why a queue has no shovel.
    package enum Hold: String, Sendable {
        case missing = "Warren does not have the queue"
        case incompatible = "Warren has a stream or a temporary queue of this name"
        case consumer = "waits for a consumer on Warren, where its messages could expire or be dropped"
        case slot = "waits for its turn (see --max-shovels)"
    }

    /// A queue whose messages are moved.
    package struct Row: Sendable {
        var source: QueueSnapshot
        var shovel: MigrationShovel?
        /// Nil if the queue has a shovel, or gets one now.
        package var hold: Hold?

        var id: QueueName { source.id }
        var isEmpty: Bool { source.messages == 0 && shovel?.pending ?? 0 == 0 }
    }

    /// Sorted by name.
    package private(set) var rows: [Row] = []
    /// The selected queues whose messages stay on RabbitMQ.
    let excluded: [QueueSnapshot]
    /// The sum of the publish counters of the selected virtual hosts; 0 if only some of their queues are selected.
    let published: Int64
    /// The queues that get a shovel now.
    package private(set) var starts: [QueueName] = []
    /// The queues whose shovels are removed now.
    package private(set) var stops: [QueueName] = []
    /// The selected queues that should exist on Warren and do not.
    package let missing: [QueueSnapshot]

    /// - Parameter idle: the queues that have been empty and unused for the quiet period.
    package init(
        source: [QueueSnapshot], vhosts: [JSON], target: [QueueSnapshot], shovels: [MigrationShovel],
        idle: Set<QueueName>, options: MigrationOptions
    ) {
        let selection = options.selection
        let selected = source.filter { selection.contains($0.id) }.sorted { $0.id < $1.id }
        let targets = Dictionary(target.map { ($0.id, $0) }) { first, _ in first }
        let shovels = Dictionary(shovels.filter { selection.contains($0.queue) }.map { ($0.queue, $0) }) { a, _ in a }
        excluded = selected.filter { $0.exclusion != nil }
        missing = selected.filter { $0.isImported && targets[$0.id] == nil }
        published = vhosts.filter { selection.hasAllQueues && selection.contains(vhost: $0.string("name")) }
            .reduce(0) { $0 &+ ($1["message_stats"]?["publish"]?.integer ?? 0) }
        rows = selected.filter { $0.exclusion == nil }.map { queue in
            let shovel = shovels[queue.id]
            let hold = shovel == nil ? MigrationState.hold(queue, target: targets[queue.id], options) : nil
            return Row(source: queue, shovel: shovel, hold: hold)
        }
        // Stop the shovels of deleted queues, which would fail forever.
        stops = Set(shovels.keys).subtracting(selected.map(\.id)).sorted()
        schedule(limit: options.maxShovels, idle: idle)
    }

    private static func hold(_ source: QueueSnapshot, target: QueueSnapshot?, _ options: MigrationOptions) -> Hold? {
        guard let target else { return .missing }
        guard target.exclusion == nil else { return .incompatible }
        guard options.waitsForConsumers, target.consumers == 0 else { return nil }
        // Wait for a consumer, because publishing does not keep a queue from expiring.
        if target.setting("expires") != nil { return .consumer }
        // Do not hold back a queue that has no consumer on RabbitMQ either, such as a retry queue.
        let mayHaveConsumers = source.consumers > 0 || !source.hasStatistics
        return target.dropsWaitingMessages && mayHaveConsumers ? .consumer : nil
    }

    /// Gives the free slots to the queues with messages first, and takes slots from idle queues if more are needed.
    private mutating func schedule(limit: Int, idle: Set<QueueName>) {
        var freeSlots = limit - rows.count { $0.shovel?.isPaused == false }
        var idleShovels = rows.filter { $0.shovel?.isPaused == false && $0.isEmpty && idle.contains($0.id) }.map(\.id)
        let waiting = rows.indices.filter { rows[$0].shovel == nil && rows[$0].hold == nil }
        let waitingWithMessages = waiting.filter { rows[$0].source.messages ?? 0 > 0 }
        for index in waitingWithMessages + waiting.filter({ rows[$0].source.messages ?? 0 <= 0 }) {
            while freeSlots <= 0, rows[index].source.messages ?? 0 > 0, let stoppedQueue = idleShovels.popLast() {
                stops.append(stoppedQueue)
                freeSlots += 1
            }
            if freeSlots > 0 {
                starts.append(rows[index].id)
                freeSlots -= 1
            } else {
                rows[index].hold = .slot
            }
        }
    }
}
