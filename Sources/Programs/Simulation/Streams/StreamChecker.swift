import NodeTypes
import Primitives
import QueueHost
import QuorumQueue
import Replication
import StreamLog
import Topology

/// The invariants of streams, and of the history of acknowledged messages that a queue can keep.
final class StreamChecker {
    private unowned let simulation: Simulation
    private(set) var models: [GroupID: StreamModel] = [:]
    private var positions: [UInt64: (group: GroupID, offset: UInt64)] = [:]
    private var newestByPublisher: [GroupID: [UInt64: UInt64]] = [:]
    /// The data directories whose stream files were damaged at some time.
    var damagedStores: Set<DirectoryID> = []
    private var random: SeededRandom

    init(_ simulation: Simulation) {
        self.simulation = simulation
        random = SeededRandom(seed: simulation.options.seed ^ 0x57_EA3)
    }

    private var topology: Topology { simulation.topology }
    private func fail(_ invariant: String, _ detail: String) { simulation.fail(invariant, detail) }

    // MARK: Committed entries

    /// Follows a committed entry, and returns whether its group is a stream rather than a queue.
    func apply(_ entry: Entry) -> Bool {
        let group = entry.group
        let record = topology.queue(group: entry.group)
        let needsModel = entry.index.rawValue == 1 && (record?.type == .stream || record?.name == StreamWorkload.queue)
        guard var model = models.removeValue(forKey: group) ?? (needsModel ? StreamModel() : nil) else { return false }
        let before = model.status.firstOffset
        let records = model.apply(entry)
        let isStream = newestByPublisher[group] != nil || record?.type == .stream
        if isStream {
            newestByPublisher[group] = newestByPublisher[group] ?? [:]
            for (offset, message) in records { checkAppended(message, at: offset, in: group) }
        } else {
            simulation.coverage.add(.historyRecord, UInt64(records.count))
        }
        if model.status.firstOffset > before, before < model.status.nextOffset, let record {
            checkTrim(model, of: record, at: simulation.clocks.latestTime)
        }
        models[group] = model
        return isStream
    }

    func forget(_ group: GroupID) {
        models[group] = nil
        newestByPublisher[group] = nil
        positions = positions.filter { $0.value.group != group }
    }

    private func checkAppended(_ message: Bytes, at offset: UInt64, in group: GroupID) {
        guard let stamp = MessageStamp(endOf: message) else {
            return fail("stream contents", "offset \(offset) of \(group) is not a published message")
        }
        if stamp.number <= newestByPublisher[group]?[stamp.publisher] ?? 0 {
            fail("stream order", "message \(stamp.message) is repeated or out of order at \(offset) of \(group)")
        }
        newestByPublisher[group]?[stamp.publisher] = stamp.number
        positions[stamp.message] = (group, offset)
    }

    /// Checks that the newest chunk which a trim has removed was beyond a retention limit.
    ///
    /// - Parameter time: the latest time that the leader's clock can have shown.
    private func checkTrim(_ model: StreamModel, of record: QueueRecord, at time: WallTime) {
        let retention = StreamSettings(of: record, in: topology).retention
        guard model.retained.startIndex > 0, !retention.isUnlimited || record.type == .stream else { return }
        simulation.coverage.add(.streamTrim)
        let chunksBeforeTrim = model.chunks[(model.retained.startIndex - 1)...]
        let isTooLarge = retention.maxBytes.map { chunksBeforeTrim.reduce(0) { $0 + $1.byteCount } > $0 } ?? false
        let isTooOld =
            retention.maxAge.map {
                chunksBeforeTrim[chunksBeforeTrim.startIndex].time.milliseconds + $0 <= time.milliseconds
            } ?? false
        guard !isTooLarge && !isTooOld else { return }
        fail("stream retention", "\(record.name) was trimmed to \(model.status.firstOffset), within its limits")
    }

    // MARK: Clients

    func confirmed(_ stamp: MessageStamp) {
        simulation.coverage.add(.streamConfirm)
        if positions[stamp.message] == nil { fail("confirm after commit", "message \(stamp.message) is in no stream") }
    }

    /// Checks a message that a consumer has received.
    ///
    /// - Parameter expected: the offset after its previous message, or the one that it subscribed at.
    func delivered(_ message: Bytes, at offset: UInt64, expected: UInt64) {
        simulation.coverage.add(.streamDelivery)
        guard let stamp = MessageStamp(endOf: message), let position = positions[stamp.message],
            position.offset == offset
        else {
            return fail("stream contents", "a consumer got another message at offset \(offset)")
        }
        guard offset < expected || offset > max(expected, models[position.group]?.status.firstOffset ?? 0) else {
            return
        }
        fail("stream offsets", "a consumer of \(position.group) got offset \(offset) instead of \(expected)")
    }

    // MARK: Files

    /// A snapshot releases log entries, so the files must survive a power failure with all of their records.
    func snapshotDurable(_ group: GroupID, at index: LogIndex, of process: SimulatedProcess, isInstalled: Bool) {
        guard let model = models[group], Int(index.rawValue) <= model.ends.count, model.machine.stream != nil,
            process.state(of: group) != nil
        else { return }
        if isInstalled { simulation.coverage.add(.streamTransfer) }
        guard !damagedStores.contains(process.shard.directoryID), !simulation.wasDamaged(process.node) else { return }
        let disk = process.disk.copy()
        _ = disk.crash(&random)
        guard let offset = model.firstFault(on: disk, of: group, before: model.ends[Int(index.rawValue) - 1]) else {
            return
        }
        fail("durable stream files", "\(process.node) has a snapshot of \(group) at \(index) without offset \(offset)")
    }

    /// Describes a record that a node's files lack although its snapshot covers it, or with `isFinal`, any record.
    func fault(of process: SimulatedProcess, isFinal: Bool) -> String? {
        for (group, model) in models.sorted(by: { $0.key < $1.key })
        where process.state(of: group) != nil {
            let base = Int(process.base(of: group).rawValue)
            let end = isFinal ? .max : model.ends.prefix(base).last ?? 0
            if let offset = model.firstFault(on: process.disk.copy(), of: group, before: end) {
                return "\(process.node) lacks offset \(offset) of \(group)"
            }
        }
        return nil
    }

    func compareStates(of process: SimulatedProcess) {
        for (group, model) in models.sorted(by: { $0.key < $1.key }) {
            guard let machine = process.shard(of: group).queues.machine(of: group),
                machine.appliedIndex == model.machine.appliedIndex, machine.stateHash() != model.machine.stateHash()
            else { continue }
            fail("equal states", "\(group) of \(process.node) differs at \(machine.appliedIndex)")
        }
    }

    /// Describes a stream that holds more than its retention allows, once nothing is published any more.
    var excess: String? {
        for (group, model) in models.sorted(by: { $0.key < $1.key }) {
            guard let record = topology.queue(group: group) else { continue }
            let retention = StreamSettings(of: record, in: topology).retention
            let bytes = model.retained.map(\.byteCount)
            let isTooLarge = bytes.count > 1 && bytes.reduce(0, +) > retention.maxBytes ?? .max
            if isTooLarge || retention.maxAge != nil && !bytes.isEmpty {
                return "\(record.name) holds \(bytes.reduce(0, +)) bytes"
            }
        }
        return nil
    }
}

extension MessageStamp {
    /// Reads the stamp with which the body of a stream's message ends, in any stored format.
    init?(endOf message: Bytes) {
        guard message.count >= MessageStamp.size else { return nil }
        self.init(message[message.count - MessageStamp.size..<message.count])
    }
}
