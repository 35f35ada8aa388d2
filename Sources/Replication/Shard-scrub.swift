package import LogStore
package import Primitives

// The scrub of the node log met damage. What is needed of it is written again: entries from other members' copies,
// everything else from what the running node knows.
extension Shard {
    /// Damage in a cold segment. To be called in the order of the node log's completions.
    package func scrubbed(_ report: ScrubReport, now: Instant) {
        self.now = now
        for location in report.entries { noteDamage(at: location) }
        for record in report.records {
            if let replica = replicas[record.group] { writeAnew(record, replica) }
        }
        if !report.problems.isEmpty { verifyEntries(in: report.segment) }
    }

    /// An entry is damaged: news only while it may still be asked for and is not being asked for already.
    private func noteDamage(at location: EntryLocation) {
        guard let replica = replicas[location.group], replica.isOwed(location.index),
            !replica.damaged.contains(location.index)
        else { return }
        noteDamage(replica, location)
    }

    /// A segment whose own structure is damaged may hold entries that the scrub does not know of: all that are counted
    /// on there are read.
    private func verifyEntries(in segment: UInt32) {
        guard readBack.scrub.isEmpty else { return }
        for group in groups {
            replicas[group]?.locations.forEach { location in
                if location.segment == segment { readBack.scrub.add(location) }
            }
        }
        verifyNext()
    }

    private func verifyNext() {
        let batch = readBack.scrub.beginRead(bytes: configuration.readAhead)
        if let first = batch.first { request(batch, of: first.group, for: .verification) }
    }

    /// Entries were read to verify them.
    func verified(_ result: Result<[Entry], EntryReadFailure>) {
        if let damaged = readBack.scrub.endRead(result.map(\.count)) { noteDamage(at: damaged) }
        verifyNext()
    }

    private func writeAnew(_ record: DamagedRecord, _ replica: Replica) {
        switch record.kind {
        case .groupCreated:
            output.records.append(.groupCreated(group: replica.group, replica.founding.encoded()))
        case .configuration: writeNote(replica)
        case .snapshot:
            // A replica that could not read it at the start has nothing to put in its place: a leader's snapshot will.
            guard !replica.snapshots.isNeeded, replica.applied > .zero else { return }
            replica.snapshots.isNeeded = true
            renewSnapshot(replica)
        }
        reports.repairs.rewritten += 1
        output.events.append(.recordDamaged(record))
    }

    /// Takes a snapshot in the place of one that is damaged on this disk, or writes the same again; later, if it
    /// cannot be now.
    func renewSnapshot(_ replica: Replica) {
        stayActive(replica)
        if replica.applied > replica.locations.base {
            takeSnapshotNow(replica)
        } else if replica.snapshots.writing == nil, replica.incomingSnapshot == nil, let state = replica.machine?.state
        {
            takeSnapshot(replica, state, live: state.liveIndices)
        }
        if replica.snapshots.writing != nil { replica.snapshots.isNeeded = false }
    }
}
