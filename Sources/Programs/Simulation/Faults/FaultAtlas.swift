/// Maps the synced log frames, headers and footers on a node's disk, and which of them are damaged.
///
/// The log survives damage in any one place, because it stores every record's identity twice. The atlas therefore
/// allows damage to only one of two adjacent log frames, to either a segment's frames or its footer, and to one of two
/// header copies. It also protects the last frame, whose damage cannot be told from a torn write.
struct FaultAtlas {
    struct Frame {
        var range: Range<Int>
        var isDamaged = false
    }

    struct Segment {
        var number: UInt32
        var frames: [Frame] = []
        var footer: Range<Int>?
        var isFooterDamaged = false
        var isHeaderDamaged = false

        var hasDamagedFrames: Bool { frames.contains { $0.isDamaged } }
    }

    struct FrameLocation: Hashable {
        var segment: Int
        var frame: Int
    }

    /// The segments, in ascending order of number.
    private(set) var segments: [Segment] = []

    static func name(of segment: UInt32) -> String {
        let digits = String(segment)
        return "segment-" + String(repeating: "0", count: 10 - digits.count) + digits
    }

    // MARK: Locations

    mutating func synced(_ range: Range<Int>, of segment: UInt32, isFooter: Bool) {
        if segments.last.map({ $0.number < segment }) ?? true { segments.append(Segment(number: segment)) }
        guard let position = segments.lastIndex(where: { $0.number == segment }) else { return }
        if isFooter {
            segments[position].footer = range
        } else {
            segments[position].frames.append(Frame(range: range))
        }
    }

    mutating func retired(_ segment: UInt32) { segments.removeAll { $0.number == segment } }

    func frameLocation(of offset: Int, in segment: UInt32) -> FrameLocation? {
        guard let position = segments.firstIndex(where: { $0.number == segment }),
            let frame = segments[position].frames.firstIndex(where: { $0.range.contains(offset) })
        else { return nil }
        return FrameLocation(segment: position, frame: frame)
    }

    func range(of location: FrameLocation) -> Range<Int> { segments[location.segment].frames[location.frame].range }

    // MARK: Limits on damage

    /// Whether every record can still be identified if this whole log frame is damaged.
    func mayDamage(_ frameLocation: FrameLocation) -> Bool {
        let segment = segments[frameLocation.segment]
        guard !segment.isFooterDamaged else { return false }
        // The footer identifies every record in the segment.
        if segment.footer != nil { return true }
        if segment.frames[frameLocation.frame].isDamaged { return frameLocation.frame + 1 < segment.frames.count }
        guard frameLocation.frame + 1 < segment.frames.count, !segment.frames[frameLocation.frame + 1].isDamaged else {
            return false
        }
        if frameLocation.frame > 0 { return !segment.frames[frameLocation.frame - 1].isDamaged }
        // The first frame holds the sync marker of the previous segment's last frame.
        return frameLocation.segment == 0 || !segments[frameLocation.segment - 1].isFooterDamaged
    }

    var frames: [FrameLocation] {
        segments.indices.flatMap { position in
            segments[position].frames.indices.map { FrameLocation(segment: position, frame: $0) }.filter(mayDamage)
        }
    }

    /// The segments whose footer may be damaged, because their log frames and the following one are intact.
    var footers: [Int] {
        segments.indices.dropLast().filter { position in
            let segment = segments[position]
            let next = segments[position + 1]
            return segment.footer != nil && !segment.isFooterDamaged && !segment.hasDamagedFrames
                && next.number == segment.number + 1 && next.frames.first?.isDamaged == false
        }
    }

    /// The segments with an intact footer. All of their frames may be damaged.
    var sealed: [Int] { segments.indices.filter { segments[$0].footer != nil && !segments[$0].isFooterDamaged } }

    mutating func damageFrame(_ frameLocation: FrameLocation) {
        segments[frameLocation.segment].frames[frameLocation.frame].isDamaged = true
    }
    mutating func damageFrames(of position: Int, in range: Range<Int>) {
        for frame in segments[position].frames.indices
        where segments[position].frames[frame].range.overlaps(range) {
            segments[position].frames[frame].isDamaged = true
        }
    }
    mutating func damageFooter(of position: Int) { segments[position].isFooterDamaged = true }
    mutating func damageHeader(of position: Int) { segments[position].isHeaderDamaged = true }
}
