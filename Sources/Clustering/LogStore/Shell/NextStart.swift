package import Primitives

/// Instructions for the next start, stored in the data directory's file `next-start`. Each line has a keyword and a
/// value, so that an operator can read it.
package struct NextStart: Hashable, Sendable {
    /// The minimum incarnation (start counter) for the next start. Peers may know a higher one than the disk does.
    package var minimumIncarnation: Incarnation?
    /// The subdirectory into which the existing data is moved, so that the node starts empty.
    package var setAside: String?
    /// Whether `warren recover --older-copy` of release 0.3.0 or earlier has ordered a forced recovery. The next start
    /// moves that order into the log.
    package var acceptsOlderCopy = false
    /// When an operator has declared the data current, so that the next start needs no confirmation from a peer.
    package var trustedAt: WallTime?

    private static let fileName = "next-start"
    private static let sizeLimit = 4_096
    private static let trustMilliseconds: UInt64 = 3_600_000
    /// The subdirectories that keep a node's outdated data are named with this prefix and a number.
    package static let asidePrefix = "set-aside-"

    package init() {}

    /// An operator's word lapses, because a snapshot preserves it. The start may be on a machine with a slower clock.
    package func isTrusted(at now: WallTime) -> Bool {
        trustedAt.map { max($0, now).milliseconds - min($0, now).milliseconds < NextStart.trustMilliseconds } ?? false
    }

    /// Reads the startup instructions from the file `next-start`. A missing file means that there are none.
    package init(on disk: FileDisk) throws(DiskFailure) {
        self.init(text: try disk.text(of: NextStart.fileName, limit: NextStart.sizeLimit) ?? "")
    }

    private init(text: String) {
        self.init()
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ").map(String.init)
            guard words.count == 2 else { continue }
            switch words[0] {
            case "incarnation": minimumIncarnation = UInt32(words[1]).map { Incarnation($0) }
            case "set-aside" where words[1].hasPrefix(NextStart.asidePrefix) && !words[1].contains("/"):
                setAside = words[1]
            case "accept": acceptsOlderCopy = words[1] == "older-copy"
            case "only-for": setAside = nil
            case "trusted-at": trustedAt = UInt64(words[1]).map { WallTime(milliseconds: $0) }
            default: break
            }
        }
    }

    /// Writes the file `next-start` atomically and durably, or removes it if there are no startup instructions.
    package func write(to disk: FileDisk) throws(DiskFailure) {
        guard self != NextStart() else {
            guard try disk.removeIfPresent(NextStart.fileName) else { return }
            return try disk.syncDirectory()
        }
        try disk.replace(NextStart.fileName, with: text, isDurable: true)
    }

    private var text: String {
        var lines: [String] = []
        if let minimumIncarnation { lines.append("incarnation \(minimumIncarnation.rawValue)\n") }
        if let setAside { lines.append("set-aside \(setAside)\n") }
        if acceptsOlderCopy { lines.append("accept older-copy\n") }
        if let trustedAt { lines.append("trusted-at \(trustedAt.milliseconds)\n") }
        return lines.joined()
    }

    /// Makes the next startup move the node's data into a new subdirectory and begin with an empty log.
    /// - Returns: the name of the subdirectory.
    package mutating func scheduleSetAside(on disk: FileDisk) throws(DiskFailure) -> String {
        let name = try NextStart.unusedAsideName(on: disk)
        setAside = name
        try write(to: disk)
        return name
    }

    /// Makes release 0.5.0 set the data aside, because it would let a rolled-back directory vote once its peers have
    /// forgotten the proof. This release ignores the order, and `write` removes it.
    package static func scheduleSetAsideForOlderRelease(on disk: FileDisk) throws(DiskFailure) {
        var order = try NextStart(on: disk)
        guard order.setAside == nil else { return }
        order.setAside = try unusedAsideName(on: disk)
        try disk.replace(fileName, with: order.text + "only-for 0.5.0\n", isDurable: true)
    }

    private static func unusedAsideName(on disk: FileDisk) throws(DiskFailure) -> String {
        let numbers = try disk.list().compactMap { name in
            name.hasPrefix(asidePrefix) ? Int(name.dropFirst(asidePrefix.count)) : nil
        }
        return "\(asidePrefix)\((numbers.max() ?? 0) + 1)"
    }

    /// Returns the subdirectory into which an interrupted startup had begun to move the node's old data, if any.
    package static func interruptedSetAside(on disk: ReadOnlyDisk) throws(DiskFailure) -> String? {
        let names = try disk.list()
        guard names.contains(fileName) else { return nil }
        let file = try disk.open(fileName)
        defer { disk.close(file) }
        let text = try disk.readSkippingErrors(file, limit: sizeLimit).withUnsafeBytes {
            String(decoding: $0, as: UTF8.self)
        }
        return NextStart(text: text).setAside.flatMap { names.contains($0) ? $0 : nil }
    }

    /// Moves the node's old data into a subdirectory, if scheduled. An interrupted move continues at the next startup.
    package mutating func setAside(on disk: FileDisk) throws(LogStoreFailure) {
        guard let name = setAside else { return }
        let names = try withDiskFailure { () throws(DiskFailure) in try disk.list() }
        if names.contains(DirectoryIdentity.fileName), let found = try? DirectoryIdentity.read(from: disk) {
            // Peers remember this node's last incarnation, so keep counting from it after the data is moved away.
            let next = Incarnation(found.incarnation.rawValue + 1)
            minimumIncarnation = max(minimumIncarnation ?? next, next)
        }
        // Check free space only before the first file is moved. An interrupted move must always be completed.
        if !names.contains(name) { try NextStart.checkFreeSpace(for: names, on: disk) }
        try withDiskFailure { () throws(DiskFailure) in
            try write(to: disk)
            try disk.makeDirectory(name)
            // Leave unrelated files, such as `lost+found` or certificates, in place.
            for file in names
            where SegmentName.isSegment(file) || SegmentName.isStreamFile(file) || DirectoryIdentity.isFile(file) {
                try disk.rename(file, to: "\(name)/\(file)")
            }
            try disk.syncDirectory(name)
            try disk.syncDirectory()
            setAside = nil
            try write(to: disk)
        }
    }
}
