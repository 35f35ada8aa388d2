package import Primitives

/// What a process leaves to the next start on its data directory, in the file `next-start` there: a word and its value
/// a line, so that an operator can read it.
package struct NextStart: Hashable, Sendable {
    /// The start gets this number at least: others know a later one of the node than its clock and directory do.
    package var leastIncarnation: Incarnation?
    /// What the directory holds goes into a subdirectory of this name, and the node starts on an empty one.
    package var setAside: String?
    /// An operator has accepted that the directory is an older copy of itself.
    package var acceptsOlderCopy = false

    private static let fileName = "next-start"
    private static let sizeLimit = 4_096
    /// Subdirectories with what nodes have set aside begin so; a number follows.
    package static let asidePrefix = "set-aside-"

    /// Nothing special.
    package init() {}

    /// What was left on a disk; nothing special where there is no such file.
    package init(on disk: FileDisk) throws(DiskFailure) {
        self.init(text: try disk.text(of: NextStart.fileName, limit: NextStart.sizeLimit) ?? "")
    }

    private init(text: String) {
        self.init()
        for line in text.split(separator: "\n") {
            let words = line.split(separator: " ").map(String.init)
            guard words.count == 2 else { continue }
            switch words[0] {
            case "incarnation": leastIncarnation = UInt32(words[1]).map { Incarnation($0) }
            case "set-aside" where words[1].hasPrefix(NextStart.asidePrefix) && !words[1].contains("/"):
                setAside = words[1]
            case "accept": acceptsOlderCopy = words[1] == "older-copy"
            default: break
            }
        }
    }

    /// Leaves it on a disk, durably, all or nothing. Nothing special takes the file away.
    package func write(to disk: FileDisk) throws(DiskFailure) {
        guard self != NextStart() else {
            guard try disk.list().contains(NextStart.fileName) else { return }
            try disk.remove(NextStart.fileName)
            return try disk.syncDirectory()
        }
        var lines: [String] = []
        if let leastIncarnation { lines.append("incarnation \(leastIncarnation.rawValue)\n") }
        if let setAside { lines.append("set-aside \(setAside)\n") }
        if acceptsOlderCopy { lines.append("accept older-copy\n") }
        try disk.replace(NextStart.fileName, with: lines.joined(), isDurable: true)
    }

    /// Has the next start set aside what the disk holds, under the next free name.
    /// - Returns: the name of the subdirectory.
    package mutating func orderSettingAside(on disk: FileDisk) throws(DiskFailure) -> String {
        let numbers = try disk.list().compactMap { name in
            name.hasPrefix(NextStart.asidePrefix) ? Int(name.dropFirst(NextStart.asidePrefix.count)) : nil
        }
        let name = "\(NextStart.asidePrefix)\((numbers.max() ?? 0) + 1)"
        setAside = name
        try write(to: disk)
        return name
    }

    /// The subdirectory that a part of a data directory was moved to already; nil where nothing was. Changes nothing.
    package static func begunSettingAside(on disk: ReadOnlyDisk) throws(DiskFailure) -> String? {
        let names = try disk.list()
        guard names.contains(fileName) else { return nil }
        let file = try disk.open(fileName)
        defer { disk.close(file) }
        let text = try disk.readReadable(file, limit: sizeLimit).withUnsafeBytes { String(decoding: $0, as: UTF8.self) }
        return NextStart(text: text).setAside.flatMap { names.contains($0) ? $0 : nil }
    }

    /// Sets aside what the disk holds, if that was ordered. Interrupted, it goes on at the next start.
    package mutating func setAside(on disk: FileDisk) throws(LogStoreFailure) {
        guard let name = setAside else { return }
        let names = try disking { () throws(DiskFailure) in try disk.list() }
        if names.contains(StoreIdentity.fileName), let found = try? StoreIdentity.read(from: disk) {
            // The others know the node by this number, and the empty directory has to go on from it.
            let next = Incarnation(found.incarnation.rawValue + 1)
            leastIncarnation = max(leastIncarnation ?? next, next)
        }
        // Once it has begun, it ends.
        if !names.contains(name) { try NextStart.lookForRoom(for: names, on: disk) }
        try disking { () throws(DiskFailure) in
            try write(to: disk)
            try disk.makeDirectory(name)
            // What else lies there is none of the log's: a file system's `lost+found`, certificates.
            for file in names
            where SegmentName.isSegment(file) || SegmentName.isStreamFile(file) || StoreIdentity.isFile(file) {
                try disk.rename(file, to: "\(name)/\(file)")
            }
            try disk.syncDirectory(name)
            try disk.syncDirectory()
            setAside = nil
            try write(to: disk)
        }
    }
}
