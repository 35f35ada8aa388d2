package import LogStore
package import Primitives

/// A read that is under way.
struct PendingRead {
    var group: GroupID
    var purpose: ReadPurpose
    var locations: [EntryLocation]
}

/// Entries that are being read from the disk.
struct ReadBack {
    /// By the number of the question.
    var pending: [UInt64: PendingRead] = [:]
    /// Groups whose read failed, by when they try again.
    var retries = DeadlineQueue<GroupID>()
    var scrub = Scrub()
    var budget = ReadBudget()

    var next: Instant { min(retries.next, budget.nextExpiry) }
}

// Entries that left memory are read back, a stretch at a time, one read per group and purpose.
extension Shard {
    /// A number that no other question of this shard has, whether to the disk, to followers or about an image.
    func nextQuestion() -> UInt64 {
        lastQuestion += 1
        return lastQuestion
    }

    /// Reads the entries from `index` on. They replace the purpose's window when they arrive.
    ///
    /// - Returns: the last index and the size of the read; nil if none was started.
    @discardableResult
    func read(_ replica: Replica, from index: LogIndex, for purpose: ReadPurpose) -> (through: LogIndex, bytes: Int)? {
        var window = replica.windows[purpose] ?? ReadWindow()
        guard window.reading == nil, window.retryAt <= now else { return nil }
        // With many readers each reads less, so that they do not evict one another's windows.
        let readers = readBack.budget.windowCount + readBack.pending.count + 1
        let readAhead = max(1, min(configuration.readAhead, configuration.readBackLimit / 2 / readers))
        var locations: [EntryLocation] = []
        var size = 0
        var next = index
        while size < readAhead, let location = replica.locations.first(from: next),
            location.index < replica.tail.first
        {
            locations.append(location)
            size += Int(location.length)
            next = location.index.next
        }
        guard locations.first?.index == index else { return nil }
        window.reading = request(locations, of: replica.group, for: purpose)
        replica.windows[purpose] = window
        return (next - 1, size)
    }

    /// - Returns: the read's number.
    @discardableResult
    func request(_ locations: [EntryLocation], of group: GroupID, for purpose: ReadPurpose) -> UInt64 {
        let id = nextQuestion()
        readBack.pending[id] = PendingRead(group: group, purpose: purpose, locations: locations)
        readBack.budget.enqueue(ReadRequest(id: id, locations: locations))
        return id
    }

    /// Frees old windows and starts waiting reads. Windows and reads each have half of `readBackLimit`.
    func startReads() {
        let limit = configuration.readBackLimit / 2
        while let key = readBack.budget.evictWindow(limit: limit, now: now) {
            guard let replica = replicas[key.group] else { continue }
            replica.windows[key.purpose]?.dropEntries()
        }
        while let request = readBack.budget.startRead(limit: limit) { output.reads.append(request) }
    }

    /// Entries were read, or could not be.
    package func readCompleted(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>, now: Instant) {
        self.now = now
        guard let pending = readBack.pending.removeValue(forKey: id) else { return }
        readBack.budget.readFinished(bytes: pending.locations.byteCount)
        if pending.purpose == .verification { return verified(result) }
        guard let replica = replicas[pending.group] else { return }
        if pending.purpose == .machine { return replica.machine?.entriesRead(id, result) ?? () }
        if case .snapshot(let node, let after) = pending.purpose {
            return snapshotPartRead(id, result, replica, to: node, after: after)
        }
        if case .repair(let node) = pending.purpose { return repairRead(result, replica, to: node) }
        guard replica.windows[pending.purpose]?.reading == id else { return }
        switch result {
        case .failure(let failure):
            var window = ReadWindow()
            // What has moved is read from where it is now.
            let hasMoved = !pending.locations.allSatisfy { replica.needs($0) }
            window.retryAt = hasMoved ? now : now + Shard.readRetry
            replica.windows[pending.purpose] = window
            switch pending.purpose {
            case .apply, .delivery: readBack.retries.insert(pending.group, at: window.retryAt)
            // What waited is sent again with the next retransmission.
            case .follower(let node):
                replica.leadership?.waitingAppends[node] = nil
                peers.catchUps[node]?.release(replica.group)
            case .snapshot, .repair, .verification, .machine: break
            }
            if case .damaged(let location) = failure { noteDamage(replica, location) }
            if !hasMoved { output.events.append(.readFailed(pending.group, "\(failure)")) }
            return
        case .success(let entries):
            var window = ReadWindow()
            window.fill(entries)
            replica.windows[pending.purpose] = window
            let key = ReadBudget.WindowKey(group: pending.group, purpose: pending.purpose)
            readBack.budget.windowFilled(key, read: id, bytes: window.byteCount, now: now)
        }
        switch pending.purpose {
        case .apply, .delivery: enqueue(replica)
        case .follower(let node): sendWaitingAppends(replica, to: node)
        case .snapshot, .repair, .verification, .machine: break
        }
    }

    /// A read that failed is tried again after this.
    private static let readRetry = Interval.seconds(1)

    func runReadRetries() {
        while let group = readBack.retries.pop(due: now) {
            if let replica = replicas[group] { enqueue(replica) }
        }
    }
}
