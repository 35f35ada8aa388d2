public import Primitives

/// A set of topic filters or of topic names, stored by their levels. Each member has a small number, its *slot*, which
/// is reused after the member is removed.
///
/// The order of search results depends on the order of earlier insertions and removals.
@usableFromInline
package struct TopicTree: Sendable {
    private struct Node {
        var level = Bytes()
        var parent: Int32 = -1
        var firstChild: Int32 = -1
        var previous: Int32 = -1
        var next: Int32 = -1
        /// The next node whose edge has the same hash.
        var collision: Int32 = -1
        /// The children `+` and `#`, which are not in `edges`.
        var singleLevel: Int32 = -1
        var multiLevel: Int32 = -1
        var isMember = false
    }

    /// The root is node 0. It stands for no level at all.
    private var nodes = [Node()]
    private var edges: [Int: Int32] = [:]
    private var free: [Int32] = []
    package private(set) var count = 0

    @usableFromInline package init() {}

    /// The number of nodes, on which the tree's memory depends.
    package var nodeCount: Int { nodes.count - free.count }

    /// The slots of all members.
    @usableFromInline package var slots: [Int] { nodes.indices.filter { nodes[$0].isMember } }

    // MARK: Members

    /// Adds a member unless it exists, and returns its slot.
    @usableFromInline package mutating func insert(_ path: UnsafeRawBufferPointer) -> Int {
        var (node, start) = (0, 0)
        while let level = TopicTree.level(of: path, at: &start) {
            node = child(of: node, level) ?? addChild(to: node, level)
        }
        if !nodes[node].isMember { count += 1 }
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

    /// Appends the slots of the topic names that a filter matches.
    ///
    /// - Returns: the number of nodes visited, which depends only on the members and the filter.
    @usableFromInline package func names(matching filter: UnsafeRawBufferPointer, into found: inout [Int]) -> Int {
        names(below: 0, filter, from: 0, &found)
    }

    private func names(below node: Int, _ filter: UnsafeRawBufferPointer, from start: Int, _ found: inout [Int]) -> Int
    {
        var next = start
        let level = TopicTree.level(of: filter, at: &next)
        let wildcard = level.flatMap(TopicTree.wildcard)
        if nodes[node].isMember && (level == nil || wildcard == Topic.multiLevel) { found.append(node) }
        guard let level else { return 1 }
        guard let wildcard else {
            return 1 + (namedChild(of: node, level).map { names(below: $0, filter, from: next, &found) } ?? 0)
        }
        if wildcard == Topic.multiLevel { next = start }
        var (child, visited) = (Int(nodes[node].firstChild), 1)
        while child >= 0 {
            let isHidden = node == 0 && !nodes[child].level.isEmpty && nodes[child].level[0] == UInt8(ascii: "$")
            visited += isHidden ? 1 : names(below: child, filter, from: next, &found)
            child = Int(nodes[child].next)
        }
        return visited
    }

    // MARK: Edges

    /// Returns the level that begins at `start`, and moves `start` behind its separator.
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

    private static func hash(_ parent: Int, _ level: UnsafeRawBufferPointer) -> Int {
        var hasher = Hasher()
        hasher.combine(parent)
        hasher.combine(bytes: level)
        return hasher.finalize()
    }

    private func child(of parent: Int, _ level: UnsafeRawBufferPointer) -> Int? {
        guard let wildcard = TopicTree.wildcard(level) else { return namedChild(of: parent, level) }
        let node = wildcard == Topic.singleLevel ? nodes[parent].singleLevel : nodes[parent].multiLevel
        return node < 0 ? nil : Int(node)
    }

    private func namedChild(of parent: Int, _ level: UnsafeRawBufferPointer) -> Int? {
        guard nodes[parent].firstChild >= 0 else { return nil }
        var node = Int(edges[TopicTree.hash(parent, level)] ?? -1)
        while node >= 0 {
            if nodes[node].parent == parent && nodes[node].level.withUnsafeBytes({ $0.elementsEqual(level) }) {
                return node
            }
            node = Int(nodes[node].collision)
        }
        return nil
    }

    private mutating func addChild(to parent: Int, _ level: UnsafeRawBufferPointer) -> Int {
        let id = free.popLast() ?? Int32(nodes.count)
        var node = Node(level: Bytes(copying: level), parent: Int32(parent), next: nodes[parent].firstChild)
        switch TopicTree.wildcard(level) {
        case Topic.singleLevel?: nodes[parent].singleLevel = id
        case .some: nodes[parent].multiLevel = id
        case nil: node.collision = edges.updateValue(id, forKey: TopicTree.hash(parent, level)) ?? -1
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
            removeEdge(to: id, hash: node.level.withUnsafeBytes { TopicTree.hash(parent, $0) })
        }
        nodes[id] = Node()
        free.append(Int32(id))
    }

    private mutating func removeEdge(to id: Int, hash: Int) {
        let successor = nodes[id].collision
        var node = Int(edges[hash] ?? -1)
        guard node != id else { return edges[hash] = successor < 0 ? nil : successor }
        while nodes[node].collision != id { node = Int(nodes[node].collision) }
        nodes[node].collision = successor
    }
}
