import LogStore
import Primitives
import Testing

/// The expected state of one Raft group.
struct GroupModel: Equatable {
    struct EntryInfo: Equatable {
        var term: UInt64
        var size: Int
    }

    var term: UInt64 = 0
    var vote: UInt16?
    var created: String?
    var configuration: String?
    var base: UInt64 = 0
    var baseTerm: UInt64 = 0
    var snapshot: [UInt8]?
    /// Entries by index: all above `base`, and those at or below it that are live.
    var entries: [UInt64: EntryInfo] = [:]
    var last: UInt64 = 0

    init() {}

    init(_ group: RecoveredGroup) {
        term = group.term.rawValue
        vote = group.vote?.rawValue
        created = group.created.map { String(decoding: $0.toArray(), as: UTF8.self) }
        configuration = group.configuration.map { String(decoding: $0.toArray(), as: UTF8.self) }
        base = group.snapshot?.index.rawValue ?? 0
        baseTerm = group.snapshot?.term.rawValue ?? 0
        snapshot = group.snapshot?.bytes.toArray()
        for location in group.retained + group.entries {
            entries[location.index.rawValue] = EntryInfo(
                term: location.term.rawValue, size: Int(location.length) - EntryHeader.size)
        }
        last = group.lastIndex.rawValue
    }
}

/// A stand-in for the shards that use the log. Generates records, tracks entry locations and reports which are live.
struct LogModel {
    struct Key: Hashable {
        var group: UInt64
        var index: UInt64
    }

    struct SnapshotTransfer {
        var index: UInt64
        var term: UInt64
        var entries: [UInt64: GroupModel.EntryInfo]
    }

    var groups: [UInt64: GroupModel] = [:]
    var nextGroup: UInt64 = 1
    private(set) var locations: [Key: EntryLocation] = [:]
    /// Snapshot transfers in progress. Their entries are written before the snapshot becomes current.
    private(set) var incoming: [UInt64: SnapshotTransfer] = [:]
    /// Dead entries that have not been released to the log yet.
    private var releases: [SegmentRelease] = []

    init() {}

    /// Rebuilds the state from a recovered log.
    init(_ store: RecoveredDirectory, nextGroup: UInt64) {
        self.nextGroup = nextGroup
        for group in store.groups {
            groups[group.group.rawValue] = GroupModel(group)
            for location in group.retained + group.entries { locations[Key(location)] = location }
        }
    }

    // MARK: The node log

    mutating func completed(_ completions: [LogCompletion]) {
        for location in completions.flatMap(\.locations) {
            let id = location.group.rawValue
            let index = location.index.rawValue
            let item = groups[id]?.entries[index] ?? incoming[id]?.entries[index]
            if item?.term == location.term.rawValue {
                if let old = locations[Key(location)] { releases.append(SegmentRelease(old)) }
                locations[Key(location)] = location
            } else {
                releases.append(SegmentRelease(location))
            }
        }
    }

    mutating func relocated(_ relocations: [Relocation]) {
        for relocation in relocations {
            if locations[Key(relocation.from)] == relocation.from {
                locations[Key(relocation.from)] = relocation.to
                releases.append(SegmentRelease(relocation.from))
            } else {
                releases.append(SegmentRelease(relocation.to))
            }
        }
    }

    func isLive(_ candidates: [EntryLocation]) -> [Bool] { candidates.map { locations[Key($0)] == $0 } }

    mutating func takeReleases() -> [SegmentRelease] {
        defer { releases = [] }
        return releases
    }

    /// An estimate of the live bytes, including each record's entry in the frame directory.
    var liveBytes: Int {
        groups.values.reduce(0) { sum, group in
            sum + 4 * 100 + (group.snapshot?.count ?? 0) + 20 * group.entries.count
                + group.entries.values.reduce(0) { $0 + $1.size + EntryHeader.size + 48 }
        }
    }

    // MARK: Records

    mutating func create() -> [LogRecord] {
        let id = nextGroup
        nextGroup += 1
        var group = GroupModel()
        group.created = "group \(id)"
        groups[id] = group
        return [.groupCreated(group: GroupID(id), Bytes("group \(id)"))]
    }

    mutating func append(_ id: UInt64, size: Int) -> [LogRecord] {
        guard var group = groups[id] else { return [] }
        group.last += 1
        group.entries[group.last] = GroupModel.EntryInfo(term: group.term, size: size)
        groups[id] = group
        return [.entry(entry(group.last, term: group.term, group: id, size: size))]
    }

    mutating func vote(_ id: UInt64, for node: UInt16?) -> [LogRecord] {
        guard var group = groups[id] else { return [] }
        group.term += 1
        group.vote = node
        groups[id] = group
        return [.hardState(group: GroupID(id), term: Term(group.term), vote: node.map { NodeID($0) })]
    }

    mutating func configure(_ id: UInt64, _ text: String) -> [LogRecord] {
        groups[id]?.configuration = text
        return [.configuration(group: GroupID(id), Bytes(text))]
    }

    /// Removes the entries after `index`, which must not be below the snapshot's index.
    mutating func truncate(_ id: UInt64, after index: UInt64) -> [LogRecord] {
        guard var group = groups[id], index >= group.base else { return [] }
        for droppedIndex in group.entries.keys.filter({ $0 > index }).sorted() { drop(droppedIndex, of: id, &group) }
        group.last = index
        group.term += 1
        group.vote = nil
        groups[id] = group
        return [
            .truncate(group: GroupID(id), from: LogIndex(index + 1)),
            .hardState(group: GroupID(id), term: Term(group.term), vote: nil),
        ]
    }

    /// Takes a snapshot at `index`. Entries up to `index` stay live only if `isKept` returns true.
    mutating func snapshot(
        _ id: UInt64, at index: UInt64, bytes: [UInt8], chunk: Int, keeping isKept: (UInt64) -> Bool
    ) -> [LogRecord] {
        guard var group = groups[id], index > group.base, let last = group.entries[index] else { return [] }
        for droppedIndex in group.entries.keys.filter({ $0 <= index && !isKept($0) }).sorted() {
            drop(droppedIndex, of: id, &group)
        }
        group.base = index
        group.baseTerm = last.term
        group.snapshot = bytes
        groups[id] = group
        let live = group.entries.keys.filter { $0 <= index }.sorted()
        return LogModel.snapshotRecords(
            id, at: index, term: last.term, bytes: bytes, chunk: chunk, live: live.ranges)
    }

    static func snapshotRecords(
        _ id: UInt64, at index: UInt64, term: UInt64, bytes: [UInt8], chunk: Int, live: [ClosedRange<LogIndex>],
        replacesLog: Bool = false
    ) -> [LogRecord] {
        var records: [LogRecord] = []
        for offset in stride(from: 0, to: bytes.count, by: chunk) {
            let part = Bytes(Array(bytes[offset..<min(offset + chunk, bytes.count)]))
            records.append(
                .snapshotChunk(
                    SnapshotChunk(
                        group: GroupID(id), index: LogIndex(index), term: Term(term), offset: offset, bytes: part)))
        }
        let mark = SnapshotCommit(
            group: GroupID(id), index: LogIndex(index), term: Term(term), byteCount: bytes.count, live: live,
            replacesLog: replacesLog)
        return records + [.snapshotCurrent(mark)]
    }

    /// Starts a snapshot transfer by writing its live entries, with gaps, beyond the end of the log.
    mutating func beginInstall(_ id: UInt64, sizes: [Int]) -> [LogRecord] {
        guard var group = groups[id], incoming[id] == nil else { return [] }
        group.term += 1
        group.vote = nil
        groups[id] = group
        var records: [LogRecord] = [.hardState(group: GroupID(id), term: Term(group.term), vote: nil)]
        var transfer = SnapshotTransfer(index: group.last + 3 * UInt64(sizes.count) + 1, term: group.term, entries: [:])
        for (position, size) in sizes.enumerated() {
            let index = group.last + 2 + 3 * UInt64(position)
            transfer.entries[index] = GroupModel.EntryInfo(term: group.term, size: size)
            records.append(.entry(entry(index, term: group.term, group: id, size: size)))
        }
        incoming[id] = transfer
        return records
    }

    /// Makes the transferred snapshot current. Earlier entries stay live only if `isKept` returns true.
    mutating func finishInstall(_ id: UInt64, bytes: [UInt8], keeping isKept: (UInt64) -> Bool) -> [LogRecord] {
        guard var group = groups[id], let transfer = incoming.removeValue(forKey: id) else { return [] }
        for droppedIndex in group.entries.keys.filter({ !isKept($0) }).sorted() { drop(droppedIndex, of: id, &group) }
        group.entries.merge(transfer.entries) { $1 }
        group.base = transfer.index
        group.baseTerm = transfer.term
        group.last = transfer.index
        group.snapshot = bytes
        groups[id] = group
        let records = LogModel.snapshotRecords(
            id, at: group.base, term: group.baseTerm, bytes: bytes, chunk: 700, live: group.entries.keys.sorted().ranges
        )
        return [.truncate(group: GroupID(id), from: LogIndex(group.base + 1))] + records
    }

    /// Discards a transfer's entries. With `always`, truncates even if no transfer is known, as after a restart.
    mutating func abortInstall(_ id: UInt64, always: Bool = false) -> [LogRecord] {
        guard let group = groups[id], always || incoming[id] != nil else { return [] }
        forgetInstall(id)
        return [.truncate(group: GroupID(id), from: LogIndex(group.last + 1))]
    }

    private mutating func forgetInstall(_ id: UInt64) {
        for index in incoming.removeValue(forKey: id)?.entries.keys.sorted() ?? [] {
            if let location = locations.removeValue(forKey: Key(group: id, index: index)) {
                releases.append(SegmentRelease(location))
            }
        }
    }

    mutating func remove(_ id: UInt64) -> [LogRecord] {
        guard var group = groups[id] else { return [] }
        forgetInstall(id)
        for droppedIndex in group.entries.keys.sorted() { drop(droppedIndex, of: id, &group) }
        groups[id] = nil
        return [.groupRemoved(group: GroupID(id), at: LogIndex(id))]
    }

    private mutating func drop(_ index: UInt64, of id: UInt64, _ group: inout GroupModel) {
        group.entries[index] = nil
        if let location = locations.removeValue(forKey: Key(group: id, index: index)) {
            releases.append(SegmentRelease(location))
        }
    }
}

extension LogModel.Key {
    init(_ location: EntryLocation) {
        self.init(group: location.group.rawValue, index: location.index.rawValue)
    }
}

extension [UInt64] {
    /// Merges the ascending numbers into ranges.
    var ranges: [ClosedRange<LogIndex>] {
        var ranges: [ClosedRange<LogIndex>] = []
        for number in self {
            if let last = ranges.last, last.upperBound.rawValue + 1 == number {
                ranges[ranges.count - 1] = last.lowerBound...LogIndex(number)
            } else {
                ranges.append(LogIndex(number)...LogIndex(number))
            }
        }
        return ranges
    }
}

/// A `NodeLog` together with the `LogModel` that generates its records and models its expected contents.
struct ModeledLog<D: Disk> {
    let disk: D
    var log: NodeLog<D>
    var model: LogModel
    let store: RecoveredDirectory
    private(set) var submitted: UInt64 = 0
    /// Submissions known to be durable.
    private(set) var completed: UInt64 = 0

    static var small: LogConfiguration {
        LogConfiguration(segmentSize: 32 << 10, firstSegmentSize: 32 << 10, readySegments: 1)
    }

    init(disk: D, nextGroup: UInt64 = 1, seed: UInt64 = 1, configuration: LogConfiguration = ModeledLog.small) throws {
        var random = SeededRandom(seed: seed)
        self.disk = disk
        (log, store) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
        model = LogModel(store, nextGroup: nextGroup)
    }

    /// Stages what `make` returns, as one submission.
    mutating func stage(_ make: (inout LogModel) -> [LogRecord]) {
        let records = make(&model)
        submitted += 1
        log.stage(records, ticket: submitted)
        log.release(model.takeReleases())
    }

    mutating func write(_ make: (inout LogModel) -> [LogRecord]) throws {
        stage(make)
        try flush()
    }

    mutating func flush() throws {
        while let write = try log.prepareFrame() {
            try disk.write(write.file, at: write.offset, write.parts)
            try disk.sync(write.file)
            let completions = log.frameDurable(write)
            if let last = completions.last { completed = last.ticket }
            model.completed(completions)
            model.relocated(log.takeRelocations())
            log.release(model.takeReleases())
        }
    }

    mutating func reclaimStep() throws -> ReclaimProgress {
        let model = model
        return try log.reclaimStep { model.isLive($0) }
    }

    /// Reclaims until the log reports that it is idle. Returns the retired segments.
    @discardableResult
    mutating func reclaim(limit: Int = 100_000) throws -> [UInt32] {
        var retired: [UInt32] = []
        for _ in 0..<limit {
            switch try reclaimStep() {
            case .idle: return retired
            case .waiting: try flush()
            case .stepped: break
            case .retired(let segment): retired.append(segment)
            }
        }
        Issue.record("reclamation does not end")
        return retired
    }

    /// Checks that every entry can be read at the location that `model` has for it.
    func verifyEntries() throws {
        var reader = EntryReader(disk: disk)
        for (key, location) in model.locations.sorted(by: {
            ($0.key.group, $0.key.index) < ($1.key.group, $1.key.index)
        }
        ) {
            let item = try #require(
                model.groups[key.group]?.entries[key.index] ?? model.incoming[key.group]?.entries[key.index])
            let expected = entry(key.index, term: item.term, group: key.group, size: item.size)
            #expect(try reader.read(location).bytes == expected.bytes)
        }
        reader.close()
    }
}

extension MemoryDisk {
    /// Returns the total size of the segment files.
    func segmentBytes() throws -> Int {
        try list().filter { $0.hasPrefix("segment-") }.reduce(0) { $0 + contents($1).count }
    }
}
