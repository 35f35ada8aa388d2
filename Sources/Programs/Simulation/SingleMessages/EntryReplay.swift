import Primitives
import QuorumQueue

/// Finds out which command of an entry had an effect, by applying a prefix of the entry to a copy of the machine. This
/// matters because a job's deduplication depends on whether another job was delivered just before.
struct EntryReplay {
    /// The state before the entry.
    let machine: QueueMachine
    let entry: Entry

    func deliveries(through offset: Int) -> Int {
        // A queue accepts or refuses a transaction as a whole, so the prefix must include all of its messages.
        var end = offset
        entry.headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            while let command = try? reader.next() {
                guard reader.offset > offset else { continue }
                guard case .enqueue(let run) = command, run.options.isInTransaction else { return }
                end = reader.offset
            }
        }
        return EntryEffects(apply(through: end).effects, applied: [:]).early.reduce(0) { $0 + Int($1.delivery.count) }
    }

    func removals(through offset: Int) -> RemovalCounts { apply(through: offset).removals }

    private func apply(through offset: Int) -> (removals: RemovalCounts, effects: [QueueEffect]) {
        let start = entry.headers[0..<offset].withUnsafeBytes { headers in
            entry.bodies.withUnsafeBytes {
                Entry(
                    kind: .commands, group: entry.group, index: entry.index, term: entry.term,
                    timestamp: entry.header.timestamp, headers: headers, bodies: $0)
            }
        }
        var copy = machine
        var effects: [QueueEffect] = []
        copy.apply(start, into: &effects)
        return (copy.traffic.removals, effects)
    }
}
