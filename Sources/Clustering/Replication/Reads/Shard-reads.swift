package import LogStore
package import Primitives

// Passes the entries that were read from disk to whatever has asked for them.
extension Shard {
    package func readCompleted(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>, now: Instant) {
        guard let read = at(now).entryLoader.endRead(id) else { return }
        if read.purpose == .verification { return repair.verificationRead(result) }
        guard let replica = replicas[read.group] else { return }
        switch read.purpose {
        case .machine: replica.machine?.entriesRead(id, result)
        case .repair(let node): repair.requestedEntriesRead(result, replica, to: node)
        case .snapshot(let node, let after):
            guard let name = snapshotSender.endRead(id, replica, for: node) else { return }
            if case .failure(.damaged(let location)) = result {
                repair.noteDamage(replica, location)
                snapshotSender.avoidDamagedEntry(at: location.index, replica, for: node)
            }
            let isSent = snapshotSender.sendPart((try? result.get()) ?? [], of: name, after: after, replica, to: node)
            if !isSent { catchUps.release(replica.group, of: node) }
        case .apply, .delivery, .follower, .bodies, .verification:
            guard replica.readBuffers[read.purpose]?.reading == id else { return }
            switch result {
            case .failure(let failure): readFailed(read, replica, failure)
            case .success(let entries):
                entryLoader.fillBuffer(of: replica, for: read.purpose, with: entries, read: id)
                if case .follower(let node) = read.purpose {
                    sendWaitingAppends(replica, to: node)
                } else {
                    enqueue(replica)
                }
            }
        }
    }

    private func readFailed(_ read: EntryLoader.PendingRead, _ replica: Replica, _ failure: EntryReadFailure) {
        let hasMoved = !read.locations.allSatisfy { replica.needs($0) }
        entryLoader.retryLater(read.purpose, of: replica, hasMoved: hasMoved)
        if case .follower(let node) = read.purpose {
            // Drop the appends that waited for the failed read. The next retransmission sends them again.
            replica.leadership?.waitingAppends[node] = nil
            catchUps.release(replica.group, of: node)
        }
        if case .damaged(let location) = failure { repair.noteDamage(replica, location) }
        if !hasMoved { output.events.append(.readFailed(replica.group, "\(failure)")) }
    }
}
