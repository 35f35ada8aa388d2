/// An array stored in fixed-size pages. Growing it, or mutating a copy, copies at most one page. A plain array of a
/// million elements would stall its event loop.
@usableFromInline
package struct PagedArray<Element> {
    @inlinable static var pageSize: Int { 1_024 }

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
