import Primitives

/// A file of the virtual disk: its contents in the page cache, and the sectors that are not durable yet.
struct VirtualFile {
    private struct DirtySector {
        /// The sector's durable contents, which are shorter if the file ended within it.
        var durableBytes: [UInt8]
        /// After a failed sync the sector counts as clean, so no later sync writes it.
        var isMarkedCleanUnsynced = false
    }

    var bytes: [UInt8] = []
    private var dirty: [Int: DirtySector] = [:]
    private var durableLength = 0
    private var unreadable: Set<Int> = []

    private static func sectors(_ range: Range<Int>) -> ClosedRange<Int> {
        range.lowerBound / VirtualDisk.sector...max(range.lowerBound, range.upperBound - 1) / VirtualDisk.sector
    }

    func isUnreadable(_ range: Range<Int>) -> Bool {
        !unreadable.isEmpty && !range.isEmpty && VirtualFile.sectors(range).contains { unreadable.contains($0) }
    }

    mutating func makeUnreadable(_ range: Range<Int>) {
        for number in VirtualFile.sectors(range) { unreadable.insert(number) }
    }

    /// Extends the file for a write, and saves the durable contents of the affected sectors.
    mutating func prepare(_ range: Range<Int>) {
        if bytes.count < range.upperBound {
            bytes.append(contentsOf: repeatElement(0, count: range.upperBound - bytes.count))
        }
        let size = VirtualDisk.sector
        for number in VirtualFile.sectors(range) {
            // The device remaps a bad sector when it is written.
            if !unreadable.isEmpty { unreadable.remove(number) }
            guard dirty[number] == nil else {
                dirty[number]?.isMarkedCleanUnsynced = false
                continue
            }
            let end = min(number * size + size, durableLength)
            dirty[number] = DirtySector(durableBytes: number * size < end ? Array(bytes[number * size..<end]) : [])
        }
    }

    mutating func sync() {
        if dirty.values.contains(where: \.isMarkedCleanUnsynced) {
            dirty = dirty.filter { $0.value.isMarkedCleanUnsynced }
        } else {
            dirty.removeAll(keepingCapacity: true)
        }
        durableLength = bytes.count
    }

    /// As on Linux, pages whose sync failed count as clean and stay readable, but are lost at the next power failure.
    mutating func failSync() {
        for number in dirty.keys { dirty[number]?.isMarkedCleanUnsynced = true }
    }

    mutating func unsync(_ range: Range<Int>) {
        for number in VirtualFile.sectors(range) { dirty[number] = DirtySector(durableBytes: []) }
    }

    /// Simulates a power failure, and returns how many sectors were lost or torn.
    mutating func crash(_ random: inout SeededRandom) -> Int {
        guard !dirty.isEmpty || durableLength != bytes.count else { return 0 }
        let size = VirtualDisk.sector
        var lostSectors = 0
        var survivingLength = durableLength
        for number in dirty.keys.sorted() {
            let start = number * size
            let end = min(start + size, bytes.count)
            guard start < end, let sector = dirty[number] else { continue }
            let keptBytes: Int
            switch random.next(below: 3) {
            case _ where sector.isMarkedCleanUnsynced: keptBytes = 0
            case 0: keptBytes = 0
            case 1: keptBytes = end - start
            default: keptBytes = Int(random.next(below: UInt64(end - start) + 1))
            }
            if keptBytes < end - start { lostSectors += 1 }
            for index in start + keptBytes..<end {
                bytes[index] = index - start < sector.durableBytes.count ? sector.durableBytes[index - start] : 0
            }
            if keptBytes > 0 { survivingLength = max(survivingLength, start + keptBytes) }
        }
        // The length is stored separately, so it may lie anywhere between the surviving data and the cached end.
        let excess = bytes.count - survivingLength
        if excess > 0 && random.oneIn(2) {
            bytes.removeLast(random.oneIn(2) ? excess : Int(random.next(below: UInt64(excess) + 1)))
        }
        dirty = [:]
        durableLength = bytes.count
        return lostSectors
    }
}
