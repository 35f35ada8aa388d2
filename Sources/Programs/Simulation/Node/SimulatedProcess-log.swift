import LogStore
import Primitives
import QuorumQueue
import Replication

// Performs a shard's log writes, reads and snapshot work, in place of `ShardIO`.
extension SimulatedProcess {
    func perform(_ output: ShardOutput, of shard: Shard) {
        if !output.records.isEmpty { submit(output.records, ticket: output.ticket) }
        if !output.releases.isEmpty { writer.post { $0.add(output.releases) } }
        for request in output.reads { read(request, for: shard) }
        for work in output.snapshotWork { perform(work, for: shard) }
    }

    private func submit(_ records: [LogRecord], ticket: UInt64) {
        var records = records
        if simulation.plant == .voteNotPersisted {
            records.removeAll { if case .hardState = $0 { true } else { false } }
        }
        if simulation.plant == .termNotPersisted {
            records.removeAll { if case .hardState(_, _, nil) = $0 { true } else { false } }
        }
        writer.submit(records.map { applyingPlantedBug($0) }, ticket: ticket)
        guard simulation.plant == .ackBeforeFsync else { return }
        loop(after: .microseconds(1)) { [unowned self] in
            driver.logCompleted([LogCompletion(ticket: ticket, locations: [])])
        }
    }

    private func applyingPlantedBug(_ record: LogRecord) -> LogRecord {
        switch (simulation.plant, record) {
        case (.snapshotForgetsSessions, .snapshotChunk(var chunk)),
            (.snapshotForgetsDeliveries, .snapshotChunk(var chunk)):
            guard let state = try? LZ4Frame.decompress(chunk.bytes, limit: 1 << 30),
                var machine = try? QueueMachine(snapshot: state, settings: QueueSettings())
            else { return record }
            if simulation.plant == .snapshotForgetsSessions {
                machine.forgetSessions()
            } else {
                machine.forgetDeliveries()
            }
            var writer = ByteWriter()
            machine.encodeSnapshot(into: &writer)
            chunk.bytes = LZ4Frame.compress(writer.take())
            plantedSnapshotSizes[chunk.group] = chunk.bytes.count
            return .snapshotChunk(chunk)
        case (.snapshotForgetsSessions, .snapshotCurrent(var mark)),
            (.snapshotForgetsDeliveries, .snapshotCurrent(var mark)):
            mark.byteCount = plantedSnapshotSizes.removeValue(forKey: mark.group) ?? mark.byteCount
            return .snapshotCurrent(mark)
        case (.liveEntryDropped, .snapshotCurrent(var mark)):
            guard let last = mark.live.popLast() else { return record }
            if last.lowerBound < last.upperBound { mark.live.append(last.lowerBound...(last.upperBound - 1)) }
            return .snapshotCurrent(mark)
        default: return record
        }
    }

    /// Reports an unexpected error of the log, unless a power failure caused it.
    func failed(_ detail: String) {
        if !disk.isOff { simulation.fail("log store", "\(node): \(detail)") }
    }

    func diskLatency(_ time: Interval) -> Interval {
        let jittered = time.nanoseconds / 2 + random.next(below: time.nanoseconds)
        // Now and then a device takes a hundred times as long.
        let nanoseconds =
            simulation.plan.load.isSteady
            ? time.nanoseconds : jittered * diskSlowness * (random.oneIn(2_000) ? 100 : 1)
        let stall = diskStalledUntil > now ? diskStalledUntil - now : .zero
        if nanoseconds > 50_000_000 { simulation.disturbed(node, until: now + Interval(nanoseconds: nanoseconds)) }
        let time = Interval(nanoseconds: min(nanoseconds, 3_000_000_000)) + stall
        if simulation.hasFaults { diskBusyUntil = max(diskBusyUntil, now + time) }
        return time
    }

    private func read(_ request: ReadRequest, for shard: Shard) {
        if let bodies = request.bodies { return read(bodies, id: request.id, for: shard) }
        thread(after: diskLatency(.microseconds(100))) { [unowned self] in
            let results = reader.read(request.locations)
            loop(after: .microseconds(5)) { [unowned self] in
                let result = ReadRequest.readablePrefix(of: results)
                let readableCount = (try? result.get().count) ?? 0
                // An entry that was released or moved may have been overwritten since the request.
                if case .failure(let reason)? = results.dropFirst(readableCount).first, !simulation.wasDamaged(node) {
                    let location = request.locations[readableCount]
                    if self.shard.workers.withShard(of: location.group, { $0.lifecycle.isLive([location]) }) == [true] {
                        return failed("cannot read: \(reason)")
                    }
                }
                answer(shard) { [unowned self] in shard.readCompleted(request.id, result, now: now) }
            }
        }
    }

    private func read(_ bodies: BodyRead, id: UInt64, for shard: Shard) {
        thread(after: diskLatency(.microseconds(100))) { [unowned self] in
            let outcome = reader.readBodies(bodies)
            loop(after: .microseconds(5)) { [unowned self] in
                // The shard would hide this failure by reading the whole entry.
                if outcome.bodies.isEmpty, !simulation.wasDamaged(node), let location = bodies.items.first?.location,
                    self.shard.workers.withShard(of: location.group, { $0.lifecycle.isLive([location]) }) == [true]
                {
                    return failed("cannot read a body of \(location)")
                }
                answer(shard) { [unowned self] in shard.at(now).entryLoader.bodiesRead(id, outcome) }
            }
        }
    }

    private func perform(_ work: SnapshotWork, for shard: Shard) {
        thread(after: .microseconds(100 + random.next(below: 5_000))) { [unowned self] in
            let result = work.run()
            loop(after: .microseconds(5)) { [unowned self] in
                answer(shard) { [unowned self] in shard.at(now).snapshotJobs.finished(work.id, result) }
            }
        }
    }

    var unreadableEntry: EntryLocation? {
        let active = log.activeSegment
        for group in replicaGroups {
            let locations = shard(of: group).inspector.locations(of: group).filter { $0.segment < active }
            for (location, result) in zip(locations, reader.read(locations)) {
                if case .failure = result, shard(of: group).inspector.mayBeRead(location) { return location }
            }
        }
        return nil
    }
}
