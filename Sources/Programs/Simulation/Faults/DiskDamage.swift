import LogStore
import Primitives
import Replication

/// Corrupts the bytes on one node's disk, within the limits of its `FaultAtlas`.
struct DiskDamage: SimulationComponent {
    let simulation: Simulation
    private let node: NodeID
    private var disk: VirtualDisk { simulation.disk(of: node) }

    init(_ simulation: Simulation, on node: NodeID) {
        self.simulation = simulation
        self.node = node
    }

    private enum Effect: CaseIterable { case flipped, overwritten, unreadable }

    /// Silently damages one structure on the disk, chosen by the plan's weights.
    func damageAnything() {
        let totalWeight = plan.damageWeights.reduce(0, +)
        var draw = random.next(below: max(totalWeight, 1))
        for (weight, damage) in zip(
            plan.damageWeights, [damageFooter, damageHeader, damageIdentity, damageEntry, damageFrame])
        {
            guard draw >= weight else { return damage() }
            draw -= weight
        }
    }

    private func damageFooter() {
        let atlas = simulation.atlas(of: node)
        guard let position = pick(atlas.footers), let footer = atlas.segments[position].footer else { return }
        simulation.setAtlas(of: node) { $0.damageFooter(of: position) }
        corrupt(FaultAtlas.name(of: atlas.segments[position].number), footer)
    }

    private func damageHeader() {
        let atlas = simulation.atlas(of: node)
        let candidates = atlas.segments.indices.filter { !atlas.segments[$0].isHeaderDamaged }
        guard let position = pick(candidates) else { return }
        simulation.setAtlas(of: node) { $0.damageHeader(of: position) }
        let start = random.oneIn(2) ? 0 : 4_096
        corrupt(FaultAtlas.name(of: atlas.segments[position].number), start..<start + 512)
    }

    private func damageIdentity() {
        let start = random.oneIn(2) ? 0 : 4_096
        guard let file = disk.find("store"), !simulation.volume(of: node).damagedIdentities.contains(file) else {
            return
        }
        simulation.setVolume(of: node) { $0.damagedIdentities.insert(file) }
        corrupt("store", start..<start + 48)
    }

    private func damageEntry() {
        guard let process = simulation.process(node) else { return }
        let atlas = simulation.atlas(of: node)
        var candidates: [(EntryLocation, FaultAtlas.FrameLocation)] = []
        for group in process.replicaGroups {
            for location in process.shard(of: group).inspector.locations(of: group) {
                guard let frameLocation = atlas.frameLocation(of: Int(location.offset), in: location.segment),
                    atlas.mayDamage(frameLocation)
                else { continue }
                candidates.append((location, frameLocation))
            }
        }
        guard let (location, frameLocation) = pick(candidates) else { return }
        simulation.setAtlas(of: node) { $0.damageFrame(frameLocation) }
        let start = Int(location.offset)
        corrupt(FaultAtlas.name(of: location.segment), start..<start + Int(location.length))
    }

    func makeUnreadable(_ entry: EntryLocation) {
        guard let file = disk.find(FaultAtlas.name(of: entry.segment)) else { return }
        simulation.setVolume(of: node) { $0.wasDamaged = true }
        let middle = Int(entry.offset) + Int(entry.length) / 2
        disk.makeUnreadable(file, middle..<middle + 1)
    }

    private func damageFrame() {
        let atlas = simulation.atlas(of: node)
        guard let frameLocation = pick(atlas.frames) else { return }
        simulation.setAtlas(of: node) { $0.damageFrame(frameLocation) }
        corrupt(FaultAtlas.name(of: atlas.segments[frameLocation.segment].number), atlas.range(of: frameLocation))
    }

    /// Damages part of a range that lies within one log frame, footer or header copy.
    private func corrupt(_ name: String, _ range: Range<Int>) {
        guard let file = disk.find(name), range.upperBound <= disk.count(of: file) else { return }
        simulation.setVolume(of: node) { $0.wasDamaged = true }
        let start = range.lowerBound + Int(random.next(below: UInt64(range.count)))
        let length = min(range.upperBound - start, 1 + Int(random.next(below: 2_048)))
        let effect = plan.hasUnreadableSectors ? pick(Effect.allCases) ?? .flipped : .flipped
        simulation.trace.note(node, "damage", UInt64(file.number), UInt64(start))
        simulation.trace.log("\(node): \(effect) \(length) of \(name) at \(start)")
        switch effect {
        case .flipped:
            let byte = disk.contents(file, start..<start + 1)
            disk.overwrite(byte.map { $0 ^ 1 << UInt8(random.next(below: 8)) }, on: file, at: start)
        case .overwritten:
            disk.overwrite((0..<length).map { _ in UInt8(random.next(below: 256)) }, on: file, at: start)
        case .unreadable: disk.makeUnreadable(file, start..<start + length)
        }
    }

    // MARK: Misdirected writes

    /// A write that was reported as synced, and the bytes that it overwrote.
    struct Misdirection {
        var file: VirtualDisk.File
        var segment: UInt32
        var range: Range<Int>
        var before: [UInt8]
    }

    /// Moves a write to another offset or another segment. This is called only after the next write has been synced,
    /// because a crash before that would make the damage look like a torn write.
    func misdirect(_ write: Misdirection, next: Range<Int>?) {
        let atlas = simulation.atlas(of: node)
        guard node == faults.damagedNode,
            let frameLocation = atlas.frameLocation(of: write.range.lowerBound, in: write.segment),
            atlas.mayDamage(frameLocation), disk.find(FaultAtlas.name(of: write.segment)) == write.file
        else { return }
        let bytes = disk.contents(write.file, write.range)
        simulation.setVolume(of: node) { $0.wasDamaged = true }
        simulation.setAtlas(of: node) { $0.damageFrame(frameLocation) }
        disk.overwrite(write.before, on: write.file, at: write.range.lowerBound)
        simulation.coverage.add(.misdirectedWrite)
        simulation.trace.note(node, "misdirected", UInt64(write.segment), UInt64(write.range.lowerBound))
        guard random.oneIn(2), let position = pick(simulation.atlas(of: node).sealed),
            let end = atlas.segments[position].frames.last?.range.upperBound, end - bytes.count >= 8_192,
            let file = disk.find(FaultAtlas.name(of: atlas.segments[position].number))
        else {
            let shift = 512 * (1 + Int(random.next(below: 8)))
            return disk.overwrite(bytes, on: write.file, at: write.range.lowerBound + shift, except: next)
        }
        let slots = UInt64((end - bytes.count - 8_192) / 512 + 1)
        let start = 8_192 + 512 * Int(random.next(below: slots))
        simulation.setAtlas(of: node) { $0.damageFrames(of: position, in: start..<start + bytes.count) }
        disk.overwrite(bytes, on: file, at: start)
    }

    // MARK: Loss

    /// Destroys a segment or its header, so that the lost records cannot be identified. This happens at most once.
    func loseRecords() {
        guard options.losesRecords, plan.damage != nil, simulation.lostNode == nil,
            hasFaults, node == faults.damagedNode, random.oneIn(8)
        else { return }
        let atlas = simulation.atlas(of: node)
        let segments = atlas.segments.filter { !$0.frames.isEmpty && disk.find(FaultAtlas.name(of: $0.number)) != nil }
        guard let segment = pick(segments) else { return }
        let name = FaultAtlas.name(of: segment.number)
        simulation.setVolume(of: node) {
            $0.hasLostRecords = true
            $0.wasDamaged = true
        }
        simulation.trace.note(node, "loses records", UInt64(segment.number), 0)
        guard let file = disk.find(name), random.oneIn(2) else { return disk.lose(name) }
        disk.overwrite([UInt8](repeating: 0xA5, count: 8_192), on: file, at: 0)
    }

    // MARK: Planted bugs

    /// Prepares the disk for the planted bugs that act during recovery.
    func plantBeforeStart() {
        disk.skipsEqualWrites = plant == .pageCacheTrusted
        disk.skipsDirectorySyncs = plant == .directoryNotSynced
        guard plant == .damageCut, let segment = simulation.atlas(of: node).segments.last,
            let damagedFrame = segment.frames.first(where: { $0.isDamaged }),
            let file = disk.find(FaultAtlas.name(of: segment.number))
        else { return }
        let count = disk.count(of: file) - damagedFrame.range.lowerBound
        disk.overwrite([UInt8](repeating: 0, count: count), on: file, at: damagedFrame.range.lowerBound)
    }

    // MARK: Repair

    /// Whether a start would find every record on the disk.
    var isRepaired: Bool {
        guard let process = simulation.process(node), process.writer.isIdle else { return false }
        return disk.withoutTransientFaults {
            guard let contents = try? DirectoryInspection(disk: disk).contents() else { return false }
            var reader = EntryReader(disk: disk)
            return contents.groups.allSatisfy { group in
                let recovered = group.recovered
                return recovered.mayLead
                    && reader.read(recovered.retained + recovered.entries).allSatisfy { (try? $0.get()) != nil }
            }
        }
    }
}
