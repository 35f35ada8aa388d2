/// Finds the nodes of a ``TopicTree`` by the hash of their parent and level.
///
/// It keeps the hashes, so that growing computes none of them again, and takes about 16 bytes for each node.
struct EdgeTable: Sendable {
    private struct Link {
        var hash: UInt32 = 0
        /// The next node of the same bucket.
        var next = EdgeTable.absent
    }

    private static var end: Int32 { -1 }
    /// The `next` of a node that is not in the table.
    private static var absent: Int32 { -2 }

    /// The first node of each bucket. The number of buckets is a power of two.
    private var buckets = [EdgeTable.end]
    /// The hash and bucket chain link of each node, indexed by node.
    private var links: [Link] = []
    private var count = 0

    private func bucket(_ hash: UInt32) -> Int { Int(hash) & (buckets.count - 1) }

    func node(hash: UInt32, where isMatch: (Int) -> Bool) -> Int? {
        var node = Int(buckets[bucket(hash)])
        while node >= 0 {
            if links[node].hash == hash && isMatch(node) { return node }
            node = Int(links[node].next)
        }
        return nil
    }

    mutating func insert(_ node: Int, hash: UInt32) {
        if count == buckets.count {
            buckets = [Int32](repeating: EdgeTable.end, count: 2 * count)
            for node in links.indices where links[node].next != EdgeTable.absent { link(node) }
        }
        while links.count <= node { links.append(Link()) }
        links[node].hash = hash
        link(node)
        count += 1
    }

    mutating func remove(_ node: Int) {
        let bucket = bucket(links[node].hash)
        let next = links[node].next
        links[node] = Link()
        count -= 1
        var previous = Int(buckets[bucket])
        guard previous != node else {
            buckets[bucket] = next
            return
        }
        while links[previous].next != node { previous = Int(links[previous].next) }
        links[previous].next = next
    }

    private mutating func link(_ node: Int) {
        let bucket = bucket(links[node].hash)
        links[node].next = buckets[bucket]
        buckets[bucket] = Int32(node)
    }
}
