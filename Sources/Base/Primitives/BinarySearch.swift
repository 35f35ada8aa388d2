extension Range<Int> {
    /// Finds by binary search the first index that satisfies `predicate`, or `upperBound` if none does. Every index
    /// after one that satisfies the predicate must satisfy it too.
    @inlinable @inline(__always)
    package func partitioningIndex(where predicate: (Int) -> Bool) -> Int {
        var low = lowerBound
        var high = upperBound
        while low < high {
            let middle = (low + high) / 2
            if predicate(middle) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}

extension Array {
    /// Finds by binary search the index of the first element that satisfies `predicate`, or `count` if none does.
    /// Every element after one that satisfies the predicate must satisfy it too.
    ///
    /// On the message path, search `indices` if the elements hold references: passing an element may retain them.
    @inlinable @inline(__always)
    package func partitioningIndex(where predicate: (Element) -> Bool) -> Int {
        indices.partitioningIndex { predicate(self[$0]) }
    }
}
