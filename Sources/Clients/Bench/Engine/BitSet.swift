/// A set of sequence numbers. It takes a bit for each, and next to nothing for a long run of consecutive ones.
package struct BitSet: Codable, Sendable {
    private static let emptyBlock = [UInt64](repeating: 0, count: 64)

    /// The numbers below this were inserted first and in order, which is the usual case, and are in no block.
    private var prefix: UInt64 = 0
    /// 4,096 numbers each. A block that contains all of its numbers has no words.
    private var blocks: [[UInt64]] = []
    package private(set) var count: UInt64 = 0

    package init() {}

    package func contains(_ number: UInt64) -> Bool {
        guard number >= prefix, case let block = Int(number >> 12), block < blocks.count else { return number < prefix }
        return blocks[block].isEmpty || blocks[block][Int(number >> 6 & 63)] >> (number & 63) & 1 != 0
    }

    /// How many numbers are at least `start`.
    func count(from start: UInt64) -> UInt64 {
        UInt64((start..<max(start, prefix, UInt64(blocks.count) << 12)).count(where: contains))
    }

    /// Adds `number`, and returns false if it was already present.
    @discardableResult
    package mutating func insert(_ number: UInt64) -> Bool {
        guard number >= prefix else { return false }
        if number == prefix && count == prefix {
            (prefix, count) = (prefix + 1, count + 1)
            return true
        }
        guard !contains(number) else { return false }
        let (block, word) = (Int(number >> 12), Int(number >> 6 & 63))
        while block >= blocks.count { blocks.append(blocks.count < prefix >> 12 ? [] : Self.emptyBlock) }
        blocks[block][word] |= 1 << (number & 63)
        if blocks[block][word] == .max, blocks[block].allSatisfy({ $0 == .max }) { blocks[block] = [] }
        count += 1
        return true
    }
}
