/// Messages that an operator adds, for which a `drop-head` queue must drop no others.
struct Insertion {
    let count: Int
    /// The bytes of each message.
    let length: Int
    /// Only release 0.4.0 asks this of delayed messages. They share the room with all that are delayed.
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
    /// After one refusal, the session's next messages are refused too, which keeps their order.
    @inline(never)
    mutating func admits(_ insertion: Insertion, from session: Int, into effects: inout [QueueEffect]) -> Bool {
        guard rules.overflow == .dropHead else { return true }
        return sessions[session].outcomes.last?.outcome != .rejected(.full) && makeRoom(for: insertion, into: &effects)
    }

    /// - Returns: whether the messages fit.
    mutating func makeRoom(for insertion: Insertion, into effects: inout [QueueEffect]) -> Bool {
        guard rules.overflow == .dropHead, !insertion.fits(backlog, runsReservedAhead, rules) else { return true }
        makeRoom(into: &effects)
        return insertion.fits(backlog, runsReservedAhead, rules)
    }
}
