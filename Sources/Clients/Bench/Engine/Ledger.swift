package import Primitives

/// One transmission of a message. A resend is another send, unless the broker deduplicates it.
package struct Send: Hashable, Sendable {
    /// The number of the publisher's connection, or of its session if the broker deduplicates.
    package let connection: UInt32
    package let sequence: UInt64

    package init(connection: UInt32, sequence: UInt64) { (self.connection, self.sequence) = (connection, sequence) }

    package init(_ stamp: MessageStamp) { self.init(connection: stamp.publisher, sequence: stamp.sequence) }
}

/// A pure record of every send of a run, which checks each delivery. See <doc:Bench#The-ledger>.
package struct Ledger: Codable, Sendable {
    /// What the publishers have done. Deliveries may be recorded before the sends and confirms that preceded them.
    package enum Event: Sendable {
        /// The next connection begins. `queue` is nil if it publishes to several.
        case opened(queue: Int?)
        /// The connection has sent all numbers below `end`.
        case sent(UInt32, end: UInt64, messages: UInt64, resends: UInt64)
        /// All numbers below `answered` are now confirmed or refused.
        case confirmed(UInt32, Range<UInt64>, answered: UInt64, at: Instant)
        case closed(UInt32, isResent: Bool)
    }

    private struct Connection: Codable {
        struct Mark: Codable {
            let answered: UInt64
            let nanoseconds: UInt64
        }

        let queue: Int?
        var sent: UInt64 = 0
        var confirmed = BitSet()
        var seen = BitSet()
        var seenUnflagged = BitSet()
        /// Acknowledged, or dead-lettered.
        var finished = BitSet()
        var pending: UInt64 = 0
        var seenUnconfirmed: UInt64 = 0
        /// Whether the unconfirmed sends were repeated on another connection.
        var isResent = false
        var isClosed = false
        /// The latest confirms, oldest first.
        var marks: [Mark] = []
        /// For each ordering group, one more than the highest number among its first deliveries.
        var nextByGroup: [UInt64] = []

        func isPending(_ sequence: UInt64) -> Bool { confirmed.contains(sequence) && !finished.contains(sequence) }

        /// The times of confirms are needed for as long as a message may turn out to be overdue.
        mutating func dropMarksIfDone() { if isClosed && pending == 0 { marks = Array(marks.suffix(1)) } }

        /// The first mark that meets a condition which all later ones meet too.
        func firstMark(where condition: (Mark) -> Bool) -> Int {
            var (low, high) = (0, marks.count)
            while low < high {
                if condition(marks[(low + high) / 2]) { high = (low + high) / 2 } else { low = (low + high) / 2 + 1 }
            }
            return low
        }
    }

    private static let markLimit = 4_096
    private static let noteLimit = 20
    /// A number further than this beyond the known sends is corrupt, which bounds the memory that a body can claim.
    private static let maximumJump: UInt64 = 1 << 24

    package let run: UInt32
    /// False if a confirm does not show that the message has its place in a queue.
    package var ordersByConfirms = true
    private var connections: [Connection] = []
    /// For each ordering group, the latest send time among its first deliveries, in nanoseconds.
    private var newestByGroup: [UInt64] = []
    private var counts = Integrity()
    private var pendingByQueue: [UInt64]
    /// The number of sends that were delivered at least once.
    private var seen: UInt64 = 0
    /// The first violations, one line each.
    package private(set) var notes: [String] = []

    package init(run: UInt32, queues: Int = 1) {
        self.run = run
        pendingByQueue = [UInt64](repeating: 0, count: queues)
    }

    package var connectionCount: Int { connections.count }
    package var confirmed: UInt64 { counts.confirmed }
    package var deliveries: UInt64 { counts.deliveries }
    /// The number of sends that are confirmed, and neither acknowledged nor dead-lettered.
    package var pending: UInt64 { pendingByQueue.reduce(0, +) }

    package func pending(in queue: Int) -> UInt64 { pendingByQueue[queue] }

    package mutating func record(_ event: Event) {
        switch event {
        case .opened(let queue): connections.append(Connection(queue: queue))
        case .sent(let number, let end, let messages, let resends):
            connections[Int(number)].sent = end
            counts.sent += messages
            counts.resent += resends
        case .confirmed(let number, let sequences, let answered, let time):
            let index = Int(number)
            for sequence in sequences where connections[index].confirmed.insert(sequence) {
                counts.confirmed += 1
                if connections[index].seen.contains(sequence) { connections[index].seenUnconfirmed -= 1 }
                guard !connections[index].finished.contains(sequence) else { continue }
                connections[index].pending += 1
                pendingByQueue[connections[index].queue ?? 0] += 1
            }
            if connections[index].marks.count == Self.markLimit {
                connections[index].marks.removeFirst(Self.markLimit / 2)
            }
            connections[index].marks.append(Connection.Mark(answered: answered, nanoseconds: time.nanoseconds))
        case .closed(let number, let isResent):
            (connections[Int(number)].isResent, connections[Int(number)].isClosed) = (isResent, true)
            connections[Int(number)].dropMarksIfDone()
        }
    }

    /// Returns the send that a stamp names, or counts the message as corrupt or foreign.
    ///
    /// - Parameters:
    ///   - stamp: nil for a corrupt body.
    ///   - queue: where the message came from, if that is to be checked.
    package mutating func identify(_ stamp: MessageStamp?, queue: Int?) -> Send? {
        if let stamp, stamp.run == run, Int(stamp.publisher) < connections.count {
            let expectedQueue = connections[Int(stamp.publisher)].queue
            if stamp.sequence >= connections[Int(stamp.publisher)].sent + Self.maximumJump {
                return identify(nil, queue: queue)
            }
            if queue == nil || expectedQueue == nil || queue == expectedQueue { return Send(stamp) }
        }
        if stamp == nil { counts.corrupt += 1 } else { counts.foreign += 1 }
        note(stamp == nil ? "a corrupt body was delivered" : "a message of another queue was delivered")
        return nil
    }

    /// Records the delivery of an identified message, and returns whether it is the first of its send.
    ///
    /// - Parameter group: the deliveries among which this one must keep its order; nil for none.
    @discardableResult
    package mutating func deliver(_ stamp: MessageStamp, redelivered: Bool, group: Int?) -> Bool {
        let (index, sequence) = (Int(stamp.publisher), stamp.sequence)
        counts.deliveries += 1
        if !redelivered, !connections[index].seenUnflagged.insert(sequence) {
            counts.duplicatesUnexplained += 1
            note("delivered again without the redelivered flag", Send(stamp))
        }
        guard connections[index].seen.insert(sequence) else { return false }
        seen += 1
        if !connections[index].confirmed.contains(sequence) { connections[index].seenUnconfirmed += 1 }
        guard let group, isLate(stamp, in: group) else { return true }
        if redelivered {
            counts.reorderedFlagged += 1
        } else {
            counts.reordered += 1
            note("delivered out of order", Send(stamp))
        }
        return true
    }

    /// Whether the group has had a later send of the same connection, or any that was made after this one's confirm.
    private mutating func isLate(_ stamp: MessageStamp, in group: Int) -> Bool {
        let index = Int(stamp.publisher)
        while group >= newestByGroup.count { newestByGroup.append(0) }
        while group >= connections[index].nextByGroup.count { connections[index].nextByGroup.append(0) }
        guard stamp.sequence >= connections[index].nextByGroup[group] else { return true }
        connections[index].nextByGroup[group] = stamp.sequence + 1
        guard stamp.time.nanoseconds < newestByGroup[group] else {
            newestByGroup[group] = stamp.time.nanoseconds
            return false
        }
        return ordersByConfirms && confirmTime(of: Send(stamp))?.nanoseconds ?? .max < newestByGroup[group]
    }

    /// A time by which the send was confirmed; nil if none is known.
    package func confirmTime(of send: Send) -> Instant? {
        let index = Int(send.connection)
        let mark = connections[index].firstMark { $0.answered > send.sequence }
        guard mark < connections[index].marks.count, connections[index].confirmed.contains(send.sequence) else {
            return nil
        }
        return Instant(nanoseconds: connections[index].marks[mark].nanoseconds)
    }

    /// Records that the broker owes no further delivery, and returns false if that was known.
    @discardableResult
    package mutating func finish(_ send: Send) -> Bool {
        let index = Int(send.connection)
        guard connections[index].finished.insert(send.sequence) else { return false }
        guard connections[index].confirmed.contains(send.sequence) else { return true }
        connections[index].pending -= 1
        connections[index].dropMarksIfDone()
        pendingByQueue[connections[index].queue ?? 0] -= 1
        return true
    }

    /// Finishes one pending send for each offset of a stream that expired before any reader got it.
    package mutating func expire(_ count: UInt64, in queue: Int) {
        for send in Array(pendingSends(in: queue).prefix(Int(count))) { finish(send) }
    }

    /// The pending sends to a queue that were confirmed before `time`.
    package func pending(in queue: Int, confirmedBefore time: Instant) -> UInt64 {
        connections.reduce(0) { sum, connection in
            guard connection.queue == queue, connection.pending > 0 else { return sum }
            let mark = connection.firstMark { $0.nanoseconds >= time.nanoseconds }
            guard mark > 0 else { return sum }
            let later = (connection.marks[mark - 1].answered..<connection.sent).count(where: connection.isPending)
            return sum + connection.pending - UInt64(later)
        }
    }

    /// The pending sends, connection by connection. The sequence is lazy.
    package func pendingSends(in queue: Int? = nil) -> some Sequence<Send> {
        connections.enumerated().lazy.filter { $1.pending > 0 && (queue == nil || $1.queue == queue) }
            .flatMap { number, connection in
                (0..<connection.sent).lazy.filter(connection.isPending).map {
                    Send(connection: UInt32(number), sequence: $0)
                }
            }
    }

    package mutating func note(_ violation: String, _ send: Send? = nil) {
        if notes.count < Self.noteLimit { notes.append(violation + (send.map { ": " + name(of: $0) } ?? "")) }
    }

    /// `notes`, followed by the first pending sends.
    package var findings: [String] {
        notes
            + pendingSends().prefix(Self.noteLimit).map { send in
                let wasSeen = connections[Int(send.connection)].seen.contains(send.sequence)
                return "confirmed but \(wasSeen ? "not redelivered" : "never delivered"): \(name(of: send))"
            }
    }

    private func name(of send: Send) -> String {
        "send \(send.sequence) of connection \(send.connection)"
            + (connections[Int(send.connection)].queue.map { " to queue \($0)" } ?? "")
    }

    /// The totals, in which every pending send counts as lost.
    package var integrity: Integrity {
        var result = counts
        result.unconfirmed = counts.sent - min(counts.sent, counts.confirmed)
        result.lost = pending
        result.duplicatesFlagged = counts.deliveries - seen - counts.duplicatesUnexplained
        result.duplicatesUnflagged = connections.reduce(counts.duplicatesUnexplained) {
            $0 + ($1.isResent ? $1.seenUnconfirmed : 0)
        }
        // A number that was never sent can only be a faulty copy of another message.
        for connection in connections where connection.seenUnconfirmed > 0 {
            result.duplicatesUnexplained += connection.seen.count(from: connection.sent)
        }
        return result
    }
}
