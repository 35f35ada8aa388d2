/// Damage to the log's framing or to a segment footer. Damaged record payloads are reported separately.
struct FramingDamage: Sendable {
    enum Kind: Sendable {
        /// The log frames with these numbers have no readable header, although later frames exist.
        case missing(ClosedRange<UInt64>)
        /// The segment's footer lists this frame, but the frame has no intact header.
        case unreadableHeader(UInt64)
        case directoryDamaged(UInt64)
        /// This log frame's backup copy of the previous frame's table of contents is damaged.
        case backupDirectoryDamaged(UInt64)
        case footerDamaged
        case footerDiffers(UInt64)
    }

    var kind: Kind
    var segment: UInt32
    /// The offset in the segment file, or nil if unknown.
    var offset: Int?

    var isMissing: Bool { if case .missing = kind { true } else { false } }

    var what: String {
        switch kind {
        case .missing(let frames):
            frames.lowerBound == frames.upperBound
                ? "no readable header of frame \(frames.lowerBound)"
                : "no readable headers of frames \(frames.lowerBound) to \(frames.upperBound)"
        case .unreadableHeader(let frame): "no readable header of frame \(frame), which the footer names"
        case .directoryDamaged(let frame): "the directory of frame \(frame) is damaged"
        case .backupDirectoryDamaged(let frame): "frame \(frame)'s copy of the previous frame's directory is damaged"
        case .footerDamaged: "the footer is damaged"
        case .footerDiffers(let frame): "the footer does not match frame \(frame)"
        }
    }
}

/// Compares a footer with the frames read from its segment. Both lists must be sorted by frame number.
struct FooterComparison {
    /// The numbers of the scanned log frames that the footer omits or describes differently.
    var differing: [UInt64] = []
    /// The frames that the footer lists but the scan did not find.
    var unread: [FrameSummary] = []

    init(frames: [FrameSummary], read: [FrameSummary]) {
        var rest = read[...]
        for frame in frames {
            while let first = rest.first, first.number < frame.number {
                differing.append(first.number)
                rest.removeFirst()
            }
            guard let first = rest.first, first.number == frame.number else {
                unread.append(frame)
                continue
            }
            rest.removeFirst()
            // Do not compare the offsets of a damaged log frame: without a readable header, they are only estimates.
            let isGuessed = frame.holdsDamage || first.holdsDamage
            let isSameLocation =
                frame.recordsOffset == first.recordsOffset && frame.recordsLength == first.recordsLength
            if frame.directory != first.directory || !(isGuessed || isSameLocation) { differing.append(frame.number) }
        }
        differing += rest.map(\.number)
    }
}
