import Primitives

// Publishing to message groups, and restoring them from a snapshot. `MessageGroups` has the rules.
// A group's *slots* count its messages in progress: unsettled, awaiting a retry, or parked as dead letters.
extension QueueMachine {
    /// Stores the last `count` messages of an enqueue command, each in its group if the command has groups.
    /// - Returns: whether all messages were accepted.
    @inline(__always) @discardableResult
    mutating func enqueue(
        _ run: EnqueueRun, _ first: Position, count: Int, of entry: Entry, in context: CommandContext, at index: Int,
        into effects: inout [QueueEffect]
    ) -> Bool {
        if run.options.isInTransaction {
            return enqueue(transactional: run, first, count: count, of: entry, in: context, at: index, into: &effects)
        }
        if run.jobOffset != 0, let job = entry.headers.withUnsafeBytes({ run.job(in: $0) }) {
            let publish = JobPublish(job: job, run: run, position: first, context: context, sessionIndex: index)
            return apply(publish, into: &effects)
        }
        guard run.isGrouped else { return store(run, first, count: count, in: context, at: index, into: &effects) }
        return entry.headers.withUnsafeBytes { headers in
            var groupRun = run
            var partContext = context
            var isAccepted = true
            let skippedCount = run.count - count
            var start = 0
            while start < count {
                groupRun.options.group = run.group(of: skippedCount + start, in: headers)
                var end = start + 1
                while end < count && run.group(of: skippedCount + end, in: headers) == groupRun.options.group {
                    end += 1
                }
                partContext.sequence = context.sequence - UInt64(count - end)
                if !store(
                    groupRun, first.advanced(by: start), count: end - start, in: partContext, at: index, into: &effects)
                {
                    isAccepted = false
                }
                start = end
            }
            return isAccepted
        }
    }

    /// Reads the groups' section, and derives their slots from the messages that have been restored before.
    mutating func restoreGroups(_ reader: inout ByteReader, _ decoder: RunDecoder) throws(DecodingFailure) {
        var section = try MessageGroups(
            section: &reader, rules: rules, version: version, places: backlog.ready.places, decoder)
        let hasSection = section != nil
        var groups = section.take() ?? MessageGroups()
        for consumer in consumers where !consumer.options.takesDeadLetters {
            consumer.unsettled.forEach { run in
                if run.messages.state.group != 0 {
                    groups.countSlots(of: run.messages.state.group, held: Int(run.count))
                }
            }
        }
        backlog.delayed.forEach {
            if $0.state.isGroupRetry { groups.countSlots(of: $0.state.group, retrying: Int($0.count)) }
        }
        backlog.reserved.all.forEach { reservation in
            let (state, status) = (reservation.message.run.state, reservation.message.status)
            if state.holdsGroup {
                groups.countSlots(of: state.group, parked: 1)
            } else if status == .ready && state.group != 0 || status == .delayed && state.isGroupRetry {
                groups.countSlots(of: state.group, retrying: 1)
            }
        }
        backlog.deadLetters.forEach {
            if $0.state.holdsGroup { groups.countSlots(of: $0.state.group, parked: Int($0.count)) }
        }
        guard hasSection || groups.table.count == 0 && rules.limits.grouping == 0 else {
            throw .invalid("missing groups")
        }
        groups.rescheduleAll()
        if hasSection { backlog.ready.restore(groups) }
    }
}
