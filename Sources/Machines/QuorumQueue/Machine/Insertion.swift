/// Messages that an operator adds to a queue. A `drop-head` queue must not drop other messages to make room for them.
struct Insertion {
    let count: Int
    /// The size of each message in bytes.
    let length: Int
    /// Whether the messages are delayed, so that all delayed messages count against the limits. Only log entries from
    /// release 0.4.0 set it.
    var isDelayed = false

    fileprivate func fits(_ backlog: borrowing Backlog, _ reserved: [MessageRun], _ rules: QueueRules) -> Bool {
        var messages = backlog.ready.count + count + (isDelayed ? backlog.delayed.count : 0)
        var bytes = backlog.ready.bytes + count * length + (isDelayed ? backlog.delayed.bytes : 0)
        for run in reserved {
            messages += Int(run.count)
            bytes += Int(run.count) * Int(run.state.length)
        }
        return messages <= rules.maxLength.map(Int.init(clamping:)) ?? .max
            && bytes <= rules.maxLengthBytes.map(Int.init(clamping:)) ?? .max
    }
}

extension QueueMachine {
    /// Whether the messages fit. To keep their order, one rejection also rejects the session's next messages.
    @inline(never)
    mutating func admits(_ insertion: Insertion, from session: Int, into effects: inout [QueueEffect]) -> Bool {
        guard rules.overflow == .dropHead else { return true }
        return sessions[session].outcomes.last?.outcome != .rejected(.full) && makeRoom(for: insertion, into: &effects)
    }

    /// Delivers and expires messages if that is needed to make room. Returns whether the new messages fit.
    mutating func makeRoom(for insertion: Insertion, into effects: inout [QueueEffect]) -> Bool {
        guard rules.overflow == .dropHead, !insertion.fits(backlog, runsReservedAhead, rules) else { return true }
        makeRoom(into: &effects)
        return insertion.fits(backlog, runsReservedAhead, rules)
    }
}
