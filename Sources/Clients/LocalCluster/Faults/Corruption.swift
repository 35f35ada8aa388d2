import Glibc
import Primitives

/// Damages the log segments of a stopped node, and prints each change.
package struct Corruption {
    package struct Segment {
        let number: UInt64
        /// The offset at which its last frame ends.
        let usedBytes: Int
        let isSealed: Bool

        package init(number: UInt64, usedBytes: Int, isSealed: Bool) {
            self.number = number
            self.usedBytes = usedBytes
            self.isSealed = isSealed
        }

        fileprivate var name: String {
            let digits = String(number)
            return "segment-" + String(repeating: "0", count: max(0, 10 - digits.count)) + digits
        }

        fileprivate var frameBytes: Int { max(0, usedBytes - Corruption.headerSize) }
    }

    private static let headerSize = 8_192

    private let node: ClusterNode
    private let segments: [Segment]
    private var random: SeededRandom

    package init(_ node: ClusterNode, segments: [Segment], seed: UInt64) {
        self.node = node
        self.segments = segments
        random = SeededRandom(seed: seed)
    }

    private mutating func choose(below bound: Int) -> Int { Int(random.next(below: UInt64(max(1, bound)))) }

    private func change(_ segment: Segment, _ body: (Int32) -> Bool) throws(LocalFailure) {
        let path = "\(node.data)/\(segment.name)"
        let file = open(path, O_RDWR | O_CLOEXEC)
        guard file >= 0 else { throw .system("open \(path)") }
        defer { close(file) }
        guard body(file), fsync(file) == 0 else { throw .system("change \(path)") }
    }

    /// Flips one bit in each of `count` random bytes of frames.
    package mutating func flipBits(count: Int) throws(LocalFailure) {
        let total = segments.reduce(0) { $0 + $1.frameBytes }
        guard total > 0 else { throw .failed("node \(node.number) holds no data yet") }
        func hex(_ byte: UInt8) -> String { (byte < 16 ? "0x0" : "0x") + String(byte, radix: 16) }
        for _ in 0..<count {
            var offset = choose(below: total)
            var index = 0
            while offset >= segments[index].frameBytes {
                offset -= segments[index].frameBytes
                index += 1
            }
            offset += Corruption.headerSize
            let mask = UInt8(1) << choose(below: 8)
            var old: UInt8 = 0
            try change(segments[index]) { pread($0, &old, 1, offset) == 1 && pwrite($0, [old ^ mask], 1, offset) == 1 }
            Output.say(
                "Node \(node.number): byte \(offset) of \(segments[index].name) is \(hex(old ^ mask)) "
                    + "instead of \(hex(old))."
            )
        }
    }

    private mutating func chooseSealed() throws(LocalFailure) -> Segment {
        let sealed = segments.filter(\.isSealed)
        guard !sealed.isEmpty else {
            throw .failed("node \(node.number) has no sealed segment yet; nothing was changed")
        }
        return sealed[choose(below: sealed.count)]
    }

    /// Truncates in the first half: the next segment lists the last records, so a cut near the end could be repaired.
    package mutating func truncateSegment() throws(LocalFailure) {
        let segment = try chooseSealed()
        let size = Files.status("\(node.data)/\(segment.name)")?.st_size ?? 0
        let keptSize = choose(below: size / 2)
        try change(segment) { ftruncate($0, keptSize) == 0 }
        Output.say("Node \(node.number): truncated \(segment.name) from \(size) to \(keptSize) bytes.")
    }

    package mutating func removeSegment() throws(LocalFailure) {
        let segment = try chooseSealed()
        try Files.remove("\(node.data)/\(segment.name)")
        Output.say("Node \(node.number): removed \(segment.name).")
    }
}
