public import Primitives

/// A set of topic filters or of topic names, stored by their levels. Each member has a small number, its *slot*, which
/// is reused after the member is removed.
///
/// The order of search results depends on the order of earlier insertions and removals.
@usableFromInline
package struct TopicTree: Sendable {
    /// Most levels are short, and need no allocation of their own.
    private enum Level {
        case short(UInt64, UInt64, count: UInt8)
        case long(Bytes)

        init(_ level: UnsafeRawBufferPointer) {
            guard level.count <= 16 else {
                self = .long(Bytes(copying: level))
                return
            }
            var words: (UInt64, UInt64) = (0, 0)
            withUnsafeMutableBytes(of: &words) { $0.copyMemory(from: level) }
            self = .short(words.0, words.1, count: UInt8(level.count))
        }

        func withUnsafeBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
            switch self {
            case .short(let low, let high, let count):
                Swift.withUnsafeBytes(of: (low, high)) { body(UnsafeRawBufferPointer(rebasing: $0[..<Int(count)])) }
            case .long(let bytes): bytes.withUnsafeBytes(body)
            }
        }
    }

    /// The progress of a search for topic names. It is valid only while its tree does not change.
    package struct Search: Sendable {
        /// The nodes to visit, each with the start of the filter's next level. If a wildcard has matched the node, its
        /// later siblings are visited too.
        fileprivate var pending = [(node: Int32(0), start: 0, byWildcard: false)]

        package init() {}

        package var isFinished: Bool { pending.isEmpty }
    }

    private struct Node {
        var level = Level.short(0, 0, count: 0)
        var parent: Int32 = -1
        var firstChild: Int32 = -1
        var previous: Int32 = -1
        var next: Int32 = -1
        /// The children `+` and `#`, which are not in `edges`.
        var singleLevel: Int32 = -1
        var multiLevel: Int32 = -1
        var isMember = false
    }

    /// The root is node 0, which represents the empty path.
    private var nodes = PagedArray<Node>()
    private var edges = EdgeTable()
    private var freeNodes: [Int32] = []
    package private(set) var count = 0

    @usableFromInline package init() { nodes.append(Node()) }

    /// The number of nodes, on which the tree's memory depends.
    package var nodeCount: Int { nodes.count - freeNodes.count }

    @usableFromInline package var slots: [Int] { nodes.indices.filter { nodes[$0].isMember } }

    // MARK: Members

    /// Adds a member unless it exists, and returns its slot.
    @usableFromInline package mutating func insert(_ path: UnsafeRawBufferPointer) -> Int {
        var (node, start) = (0, 0)
        while let level = TopicTree.level(of: path, at: &start) {
            node = child(of: node, level) ?? addChild(to: node, level)
        }
        guard !nodes[node].isMember else { return node }
        count += 1
        nodes[node].isMember = true
        return node
    }

    @usableFromInline package func slot(of path: UnsafeRawBufferPointer) -> Int? {
        var (node, start) = (0, 0)
        while let level = TopicTree.level(of: path, at: &start) {
            guard let next = child(of: node, level) else { return nil }
            node = next
        }
        return nodes[node].isMember ? node : nil
    }

    @usableFromInline package mutating func remove(_ slot: Int) {
        precondition(nodes[slot].isMember)
        nodes[slot].isMember = false
        count -= 1
        var node = slot
        while node != 0 && !nodes[node].isMember && nodes[node].firstChild < 0 {
            let parent = Int(nodes[node].parent)
            unlink(node)
            node = parent
        }
    }

    /// The filter or name in a slot.
    @usableFromInline package func path(at slot: Int) -> Bytes {
        var path: [UInt8] = []
        for node in sequence(first: slot, next: { nodes[$0].parent > 0 ? Int(nodes[$0].parent) : nil }) {
            if node != slot { path.append(Topic.separator) }
            nodes[node].level.withUnsafeBytes { path.append(contentsOf: $0.reversed()) }
        }
        return Bytes(path.reversed())
    }

    // MARK: Searching

    /// Appends the slots of the filters that match a topic name.
    @usableFromInline package func filters(matching name: UnsafeRawBufferPointer, into found: inout [Int]) {
        if count > 0 { filters(below: 0, name, from: 0, &found) }
    }

    private func filters(below node: Int, _ name: UnsafeRawBufferPointer, from start: Int, _ found: inout [Int]) {
        let allowsWildcards = node != 0 || name.first != UInt8(ascii: "$")
        let (single, multi) = (Int(nodes[node].singleLevel), Int(nodes[node].multiLevel))
        if allowsWildcards && multi >= 0 && nodes[multi].isMember { found.append(multi) }
        var next = start
        guard let level = TopicTree.level(of: name, at: &next) else {
            if nodes[node].isMember { found.append(node) }
            return
        }
        if let exact = namedChild(of: node, level) { filters(below: exact, name, from: next, &found) }
        if allowsWildcards && single >= 0 { filters(below: single, name, from: next, &found) }
    }

    /// Continues a search, and appends the slots of the topic names that a filter matches.
    ///
    /// - Returns: the number of nodes visited, which is at most `limit`. Its sum over a whole search depends only on
    ///   the members and the filter.
    package func names(
        matching filter: UnsafeRawBufferPointer, _ search: inout Search, limit: Int, into found: inout [Int]
    ) -> Int {
        var visited = 0
        while visited < limit, let (id, start, byWildcard) = search.pending.popLast() {
            visited += 1
            let node = nodes[Int(id)]
            if byWildcard {
                if node.next >= 0 { search.pending.append((node.next, start, true)) }
                if node.parent == 0 && node.level.withUnsafeBytes({ $0.first == UInt8(ascii: "$") }) { continue }
            }
            var next = start
            let level = TopicTree.level(of: filter, at: &next)
            let wildcard = level.flatMap(TopicTree.wildcard)
            if node.isMember && (level == nil || wildcard == Topic.multiLevel) { found.append(Int(id)) }
            guard let level, node.firstChild >= 0 else { continue }
            if let wildcard {
                search.pending.append((node.firstChild, wildcard == Topic.multiLevel ? start : next, true))
            } else if let child = namedChild(of: Int(id), level) {
                search.pending.append((Int32(child), next, false))
            }
        }
        return visited
    }

    // MARK: Edges

    /// Returns the level that begins at `start`, and moves `start` past its separator.
    private static func level(of path: UnsafeRawBufferPointer, at start: inout Int) -> UnsafeRawBufferPointer? {
        guard start <= path.count else { return nil }
        var end = start
        while end < path.count && path[end] != Topic.separator { end += 1 }
        defer { start = end + 1 }
        return UnsafeRawBufferPointer(rebasing: path[start..<end])
    }

    private static func wildcard(_ level: UnsafeRawBufferPointer) -> UInt8? {
        level.count == 1 && (level[0] == Topic.singleLevel || level[0] == Topic.multiLevel) ? level[0] : nil
    }

    private static func hash(_ parent: Int, _ level: UnsafeRawBufferPointer) -> UInt32 {
        var hasher = Hasher()
        hasher.combine(parent)
        hasher.combine(bytes: level)
        return UInt32(truncatingIfNeeded: hasher.finalize())
    }

    private func child(of parent: Int, _ level: UnsafeRawBufferPointer) -> Int? {
        guard let wildcard = TopicTree.wildcard(level) else { return namedChild(of: parent, level) }
        let node = wildcard == Topic.singleLevel ? nodes[parent].singleLevel : nodes[parent].multiLevel
        return node < 0 ? nil : Int(node)
    }

    private func namedChild(of parent: Int, _ level: UnsafeRawBufferPointer) -> Int? {
        guard nodes[parent].firstChild >= 0 else { return nil }
        return edges.node(hash: TopicTree.hash(parent, level)) { id in
            let node = nodes[id]
            return node.parent == parent && node.level.withUnsafeBytes { $0.elementsEqual(level) }
        }
    }

    private mutating func addChild(to parent: Int, _ level: UnsafeRawBufferPointer) -> Int {
        let id = freeNodes.popLast() ?? Int32(nodes.count)
        let node = Node(level: Level(level), parent: Int32(parent), next: nodes[parent].firstChild)
        switch TopicTree.wildcard(level) {
        case Topic.singleLevel?: nodes[parent].singleLevel = id
        case .some: nodes[parent].multiLevel = id
        case nil: edges.insert(Int(id), hash: TopicTree.hash(parent, level))
        }
        if node.next >= 0 { nodes[Int(node.next)].previous = id }
        nodes[parent].firstChild = id
        if id == nodes.count { nodes.append(node) } else { nodes[Int(id)] = node }
        return Int(id)
    }

    private mutating func unlink(_ id: Int) {
        let node = nodes[id]
        let parent = Int(node.parent)
        if node.next >= 0 { nodes[Int(node.next)].previous = node.previous }
        if node.previous >= 0 {
            nodes[Int(node.previous)].next = node.next
        } else {
            nodes[parent].firstChild = node.next
        }
        if nodes[parent].singleLevel == id {
            nodes[parent].singleLevel = -1
        } else if nodes[parent].multiLevel == id {
            nodes[parent].multiLevel = -1
        } else {
            edges.remove(id)
        }
        nodes[id] = Node()
        freeNodes.append(Int32(id))
    }
}
