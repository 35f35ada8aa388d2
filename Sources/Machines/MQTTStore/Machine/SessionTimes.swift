import HeapModule
import Primitives

/// Orders sessions by one of their times. A changed time is only added, and the obsolete one is skipped when it is due.
struct SessionTimes: Sendable {
    private struct Item: Comparable {
        let time: WallTime
        let session: UInt64

        static func < (a: Item, b: Item) -> Bool { (a.time, a.session) < (b.time, b.session) }
    }

    private let timeOf: @Sendable (borrowing StoredSession) -> WallTime?
    private var items = Heap<Item>()

    init(_ timeOf: @escaping @Sendable (borrowing StoredSession) -> WallTime?) { self.timeOf = timeOf }

    /// May be obsolete, and therefore differ between replicas.
    var earliest: WallTime? { items.min?.time }

    /// Adds the current time of a session, if it has one.
    mutating func add(_ number: UInt64, of sessions: [UInt64: StoredSession]) {
        guard let item = item(of: number, in: sessions) else { return }
        items.insert(item)
        guard items.count > 2 * sessions.count + 1_024 else { return }
        let current = sessions.keys.compactMap { self.item(of: $0, in: sessions) }
        items = Heap(current)
    }

    /// Removes and returns the first session whose time is at most `limit`.
    mutating func pop(through limit: WallTime, of sessions: [UInt64: StoredSession]) -> UInt64? {
        while let first = items.min, first.time <= limit {
            items.removeMin()
            if item(of: first.session, in: sessions) == first { return first.session }
        }
        return nil
    }

    private func item(of number: UInt64, in sessions: [UInt64: StoredSession]) -> Item? {
        guard number != StoredSession.wills, let index = sessions.index(forKey: number) else { return nil }
        return timeOf(sessions.values[index]).map { Item(time: $0, session: number) }
    }
}
