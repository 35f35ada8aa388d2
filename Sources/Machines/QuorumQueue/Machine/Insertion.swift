/// Messages that an operator adds, for which a `drop-head` queue must drop no others.
struct Insertion {
    let count: Int
    /// The bytes of each message.
    let length: Int
    /// Delayed messages share the room with all that are delayed.
    var isDelayed = false

    /// After one refusal, the session's next messages are refused too, which keeps their order.
    @inline(never)
    func isAdmitted(from session: Int, by machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        guard machine.rules.overflow == .dropHead else { return true }
        return machine.sessions[session].outcomes.last?.outcome != .rejected(.full)
            && fits(in: &machine, into: &effects)
    }

    func fits(in machine: inout QueueMachine, into effects: inout [QueueEffect]) -> Bool {
        guard machine.rules.overflow == .dropHead, !fits(machine.backlog, machine.rules) else { return true }
        // Messages that consumers can take now do not count against the limit.
        machine.serve(into: &effects)
        return fits(machine.backlog, machine.rules)
    }

    private func fits(_ backlog: borrowing Backlog, _ rules: QueueRules) -> Bool {
        let messages = backlog.ready.count + count + (isDelayed ? backlog.delayed.count : 0)
        let bytes = backlog.ready.bytes + count * length + (isDelayed ? backlog.delayed.bytes : 0)
        return messages <= rules.maxLength.map(Int.init(clamping:)) ?? .max
            && bytes <= rules.maxLengthBytes.map(Int.init(clamping:)) ?? .max
    }
}
