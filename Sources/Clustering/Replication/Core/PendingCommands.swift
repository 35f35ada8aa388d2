package import Primitives

/// A batch of commands for a group's state machine. Several batches can share one log entry, which then holds all their
/// headers, followed by all their bodies in the same order.
package struct Proposal: Sendable {
    package var headers: Bytes
    package var bodies: Bytes
    package var commandCount: Int

    package init(headers: Bytes, bodies: Bytes, commandCount: Int) {
        self.headers = headers
        self.bodies = bodies
        self.commandCount = commandCount
    }
}

/// Command batches that wait to become an entry.
package struct PendingCommands {
    private var batches = Ring<Proposal>()
    package private(set) var commandCount = 0
    package private(set) var byteCount = 0

    package init() {}

    package var isEmpty: Bool { batches.isEmpty }
    package var batchCount: Int { batches.count }

    func allSatisfy(_ isMet: (Proposal) -> Bool) -> Bool {
        for index in 0..<batches.count where !isMet(batches[index]) { return false }
        return true
    }

    package mutating func append(_ batch: Proposal) {
        guard batch.commandCount > 0 else { return }
        batches.append(batch)
        commandCount += batch.commandCount
        byteCount += batch.headers.count + batch.bodies.count
    }

    package mutating func append(_ others: PendingCommands) {
        // Avoid `for`: instantiating the iterator's type scans all conformances, which delays the first failover.
        var rest = others.batches
        while let batch = rest.popFirst() { append(batch) }
    }

    mutating func prepend(_ batch: Proposal) {
        let later = self
        removeAll()
        append(batch)
        append(later)
    }

    /// Removes as many command batches as fit into one log entry, at least one, and concatenates them.
    package mutating func takeEntry(sizeLimit: Int = .max) -> (headers: Bytes, bodies: Bytes)? {
        guard let first = batches.popFirst() else { return nil }
        var commands = first.commandCount
        var bytes = first.headers.count + first.bodies.count
        var takenBatches = [first]
        while let next = batches.first {
            let size = next.headers.count + next.bodies.count
            guard
                commands + next.commandCount <= EntryHeader.commandLimit,
                bytes + size <= min(sizeLimit, EntryHeader.sizeLimit)
            else { break }
            takenBatches.append(next)
            commands += next.commandCount
            bytes += size
            batches.popFirst()
        }
        commandCount -= commands
        byteCount -= bytes
        precondition(batches.isEmpty == (commandCount == 0), "the command count disagrees with the batches")
        invariant(!batches.isEmpty || byteCount == 0, "the byte count covers exactly the pending batches")
        guard takenBatches.count > 1 else { return (first.headers, first.bodies) }
        var headers = ByteWriter(capacity: takenBatches.reduce(0) { $0 + $1.headers.count })
        for batch in takenBatches { headers.write(batch.headers) }
        let bodyBytes = bytes - headers.count
        if let soleBatchWithBodies = takenBatches.first(where: { $0.bodies.count == bodyBytes }) {
            return (headers.take(), soleBatchWithBodies.bodies)
        }
        var bodies = ByteWriter(capacity: bodyBytes)
        for batch in takenBatches { bodies.write(batch.bodies) }
        return (headers.take(), bodies.take())
    }

    package mutating func removeAll() { self = PendingCommands() }
}
