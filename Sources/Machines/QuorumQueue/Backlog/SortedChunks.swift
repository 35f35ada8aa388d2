import Primitives

/// A sorted array in short chunks, so that an element is inserted or removed anywhere without moving the others, and a
/// copy for a snapshot shares all chunks that do not change. The owner defines the order by its search predicates.
struct SortedChunks<Element: Sendable>: Sendable {
    struct Index {
        fileprivate var chunk = 0
        fileprivate var offset = 0

        static var start: Index { Index() }
    }

    private static var chunkLimit: Int { 128 }

    /// No chunk is empty.
    private var chunks: [[Element]] = []
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }
    @inline(__always)
    var first: Element? { count == 0 ? nil : chunks[0][0] }
    var last: Element? { self[before(end)] }
    var end: Index { Index(chunk: chunks.count) }

    subscript(index: Index) -> Element? {
        index.chunk >= 0 && index.chunk < chunks.count ? chunks[index.chunk][index.offset] : nil
    }

    func before(_ index: Index) -> Index {
        guard index.offset == 0 else { return Index(chunk: index.chunk, offset: index.offset - 1) }
        return Index(chunk: index.chunk - 1, offset: index.chunk > 0 ? chunks[index.chunk - 1].count - 1 : 0)
    }

    /// Finds the first element that satisfies `predicate`, or `end`. All later elements must satisfy it too.
    @inline(__always)
    func search(_ predicate: (Element) -> Bool) -> Index {
        let chunk = chunks.indices.partitioningIndex { predicate(chunks[$0][chunks[$0].count - 1]) }
        return Index(chunk: chunk, offset: chunk < chunks.count ? chunks[chunk].partitioningIndex(where: predicate) : 0)
    }

    mutating func replace(at index: Index, with element: Element) { chunks[index.chunk][index.offset] = element }

    mutating func append(_ element: Element) {
        count += 1
        if chunks.isEmpty || chunks[chunks.count - 1].count == Self.chunkLimit { return chunks.append([element]) }
        chunks[chunks.count - 1].append(element)
    }

    mutating func insert(_ element: Element, at index: Index) {
        guard index.chunk < chunks.count else { return append(element) }
        count += 1
        var index = index
        if chunks[index.chunk].count == Self.chunkLimit {
            let half = Self.chunkLimit / 2
            chunks.insert(Array(chunks[index.chunk][half...]), at: index.chunk + 1)
            chunks[index.chunk] = Array(chunks[index.chunk][..<half])
            if index.offset > half { index = Index(chunk: index.chunk + 1, offset: index.offset - half) }
        }
        chunks[index.chunk].insert(element, at: index.offset)
    }

    mutating func remove(at index: Index) {
        count -= 1
        chunks[index.chunk].remove(at: index.offset)
        if chunks[index.chunk].isEmpty {
            chunks.remove(at: index.chunk)
            if chunks.isEmpty && chunks.capacity > 8 { chunks = [] }
        } else if chunks[index.chunk].capacity > 8 + 4 * chunks[index.chunk].count {
            // Copy the chunk to release its excess capacity, which a few remaining elements would otherwise retain.
            chunks[index.chunk] = chunks[index.chunk].map { $0 }
        }
    }

    /// Visits the elements from `start` on, until `visit` returns false.
    @inline(__always)
    func scan(from start: Index, _ visit: (Element) -> Bool) {
        for chunk in start.chunk..<chunks.count {
            for element in chunks[chunk].dropFirst(chunk == start.chunk ? start.offset : 0) {
                guard visit(element) else { return }
            }
        }
    }

    @inline(__always)
    func forEach(_ visit: (Element) -> Void) {
        for chunk in chunks {
            for element in chunk { visit(element) }
        }
    }
}
