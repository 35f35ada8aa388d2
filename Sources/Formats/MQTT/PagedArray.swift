/// An array in pages of a fixed size. Neither growing it nor changing a copy of it moves more than one page, whereas a
/// plain array of a million elements stalls its event loop for that.
@usableFromInline
package struct PagedArray<Element> {
    @inlinable static var pageSize: Int { 1_024 }

    /// The full pages.
    @usableFromInline var pages: [[Element]] = []
    @usableFromInline var tail: [Element] = []

    @inlinable package init() {}

    @inlinable package var count: Int { pages.count &* Self.pageSize &+ tail.count }
    @inlinable package var indices: Range<Int> { 0..<count }
    @inlinable package var last: Element? { tail.last }

    @inlinable package subscript(index: Int) -> Element {
        @inline(__always) get {
            let (page, offset) = (index / Self.pageSize, index % Self.pageSize)
            return page == pages.count ? tail[offset] : pages[page][offset]
        }
        @inline(__always) _modify {
            let (page, offset) = (index / Self.pageSize, index % Self.pageSize)
            if page == pages.count { yield &tail[offset] } else { yield &pages[page][offset] }
        }
    }

    @inlinable package mutating func append(_ element: Element) {
        if tail.count == Self.pageSize {
            pages.append(tail)
            tail = []
            tail.reserveCapacity(Self.pageSize)
        }
        tail.append(element)
    }

    @inlinable package func filter(_ isIncluded: (Element) -> Bool) -> PagedArray {
        var kept = PagedArray()
        for page in pages {
            for element in page where isIncluded(element) { kept.append(element) }
        }
        for element in tail where isIncluded(element) { kept.append(element) }
        return kept
    }
}

extension PagedArray: Sendable where Element: Sendable {}
