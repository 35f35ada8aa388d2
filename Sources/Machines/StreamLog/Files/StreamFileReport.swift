package import Primitives

/// The contents of one stream's files, for tools that inspect a data directory without changing it.
package struct StreamFileReport: Sendable {
    package let group: GroupID
    /// The records in the files, including trimmed ones whose segment still exists.
    package let inventory: StreamInventory
    /// Damage and missing offsets, one line each.
    package let problems: [String]

    /// Reports on every stream that has files.
    ///
    /// - Parameter verifying: whether to read all blocks, rather than only the indexes.
    package static func all<D: ReadableDisk>(on disk: D, verifying: Bool) throws(DiskFailure) -> [StreamFileReport] {
        let reader = SegmentReader(disk: disk)
        var reports: [StreamFileReport] = []
        for (group, names) in StreamFileName.segments(among: try disk.list()).sorted(by: { $0.key < $1.key }) {
            let stream = try reader.open(group, segments: names)
            var problems: [(offsets: Range<UInt64>, problem: String)] = []
            for segment in stream.segments {
                for span in try reader.spans(of: segment) where span.firstOffset < segment.upperBound {
                    if verifying, let part = segment.readablePart(of: span) {
                        _ = try reader.chunks(in: part, of: segment)
                    }
                    guard segment.damaged.contains(span.position), !segment.isMissing else { continue }
                    let offsets = span.firstOffset..<min(span.endOffset, segment.upperBound)
                    problems.append((offsets, "\(segment.name.segment) is damaged at byte \(span.position)"))
                }
                // A crash can leave a link whose segment was not created yet, or was already deleted.
                let isStrayLink = segment.name.link != nil && segment.indexFileSize == 0
                if segment.isMissing && !isStrayLink || segment.isIncomplete {
                    let offsets = segment.name.firstOffset..<min(segment.endOffset, segment.upperBound)
                    let state = segment.isMissing ? "is missing" : "cannot be read"
                    problems.append((offsets, "\(segment.name.segment) \(state)"))
                }
            }
            try stream.refresh(using: reader)
            let inventory = stream.inventory
            // Damage that a repair has covered with another segment is harmless.
            let damage = problems.filter { $0.offsets.isEmpty || inventory.firstGap(in: $0.offsets) != nil }
            let gaps = zip(inventory.ranges, inventory.ranges.dropFirst()).map {
                "stream of group \(group.rawValue): offsets \($0.upperBound) to \($1.lowerBound - 1) are missing"
            }
            reports.append(StreamFileReport(group: group, inventory: inventory, problems: damage.map(\.problem) + gaps))
        }
        return reports
    }
}
