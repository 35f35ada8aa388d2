/// Runs of messages in an order that the owner chooses, which can also be found and removed by log position.
///
/// Consecutive messages may be stored as separate runs, depending on the order of the changes. An owner that joins
/// runs when it inserts them must also join them when it reads, so that all replicas deliver and encode the same.
struct IndexedRuns: Sendable {
    struct Item: Sendable {
        /// The primary sort key. Runs of equal rank are ordered by `place`.
        var rank: UInt64
        /// The run's log position, or the position that a single message has inherited from the job that it replaced.
        var place: Position
        var run: MessageRun
        /// For delayed messages: whether the delay is the default back-off after repeated nacks.
        var isBackOff = false

        fileprivate var key: Key { Key(rank: rank, place: place, first: run.first) }

        fileprivate func isContinued(by next: Item) -> Bool {
            run.isContinued(by: next.run) && place == run.first && next.place == next.run.first
        }

        fileprivate mutating func split(at count: Int) -> Item {
            var front = self
            front.run = run.split(at: count)
            place = place.advanced(by: count)
            return front
        }
    }

    fileprivate struct Key: Sendable {
        var rank: UInt64
        var place: Position
        var first: Position

        @inline(__always)
        func precedes(_ other: Key) -> Bool {
            rank != other.rank ? rank < other.rank : place != other.place ? place < other.place : first < other.first
        }
    }

    private typealias Index = SortedChunks<Item>.Index

    private var items = SortedChunks<Item>()
    /// The sort keys of `items`, ordered by log position.
    private var keys = SortedChunks<Key>()
    private(set) var count = 0

    var runCount: Int { items.count }
    @inline(__always)
    var first: Item? { items.first }
    var last: Item? { items.last }

    private func index(of key: Key) -> Index { items.search { !$0.key.precedes(key) } }

    func first(ranked rank: UInt64) -> Item? {
        items[items.search { $0.rank >= rank }].flatMap { $0.rank == rank ? $0 : nil }
    }

    func message(at position: Position) -> Item? {
        guard var item = item(containing: position) else { return nil }
        _ = item.split(at: Int(position.rawValue - item.run.first.rawValue))
        return item.split(at: 1)
    }

    private func item(containing position: Position) -> Item? {
        guard let key = keys[keys.before(keys.search { $0.first > position })], let item = items[index(of: key)]
        else { return nil }
        return position < item.run.end ? item : nil
    }

    /// Inserts messages, none of which may be present already.
    mutating func insert(_ item: Item) {
        count += Int(item.run.count)
        items.insert(item, at: index(of: item.key))
        keys.insert(item.key, at: keys.search { $0.first >= item.run.first })
    }

    /// Inserts messages, and saves memory by joining them with their neighbours if they are consecutive.
    mutating func insert(joining new: Item) {
        var new = new
        var at = index(of: new.key)
        if let next = items[at], new.isContinued(by: next) {
            new.run.count += next.run.count
            remove(next, at: at)
            at = index(of: new.key)
        }
        guard var previous = items[items.before(at)], previous.isContinued(by: new) else { return insert(new) }
        previous.run.count += new.run.count
        count += Int(new.run.count)
        items.replace(at: items.before(at), with: previous)
    }

    private mutating func remove(_ item: Item, at index: Index) {
        count -= Int(item.run.count)
        items.remove(at: index)
        keys.remove(at: keys.search { $0.first >= item.run.first })
    }

    /// Removes messages that lie within one stored run.
    mutating func remove(_ run: MessageRun) {
        guard var rest = item(containing: run.first) else { return }
        let at = index(of: rest.key)
        if rest.run.first < run.first {
            items.replace(at: at, with: rest.split(at: Int(run.first.rawValue - rest.run.first.rawValue)))
            count -= Int(rest.run.count)
        } else {
            remove(rest, at: at)
        }
        // Reinsert the remainder, because it must sort after a replacement that has just inherited the removed place.
        _ = rest.split(at: Int(run.count))
        if rest.run.count > 0 { insert(rest) }
    }

    private mutating func removeFront(_ removedCount: Int, ofFirst item: Item) {
        guard removedCount < item.run.count else { return remove(item, at: .start) }
        var rest = item
        _ = rest.split(at: removedCount)
        count -= removedCount
        items.replace(at: .start, with: rest)
        keys.replace(at: keys.search { $0.first >= item.run.first }, with: rest.key)
    }

    /// Removes up to `limit` (at least 1) consecutive messages from the front, joining runs if needed.
    mutating func popFirst(limit: Int) -> MessageRun? {
        var joinedItem: Item?
        var remainingCount = limit
        while remainingCount > 0, var next = first, joinedItem?.isContinued(by: next) ?? true {
            let takenCount = min(remainingCount, Int(next.run.count))
            removeFront(takenCount, ofFirst: next)
            if joinedItem == nil {
                joinedItem = next.split(at: takenCount)
            } else {
                joinedItem?.run.count += UInt16(takenCount)
            }
            remainingCount -= takenCount
        }
        return joinedItem?.run
    }

    func forEachItem(_ visit: (Item) -> Void) { items.forEach(visit) }

    func runs(ranked rank: UInt64) -> [MessageRun] {
        var runs: [MessageRun] = []
        items.scan(from: items.search { $0.rank >= rank }) { item in
            if item.rank == rank { runs.append(item.run) }
            return item.rank == rank
        }
        return runs
    }

    /// Visits the runs in order, and joins consecutive ones.
    func forEach(_ visit: (MessageRun) -> Void) {
        var pendingItem: Item?
        items.forEach { item in
            if pendingItem?.isContinued(by: item) ?? false {
                pendingItem?.run.count += item.run.count
            } else {
                if let pendingItem { visit(pendingItem.run) }
                pendingItem = item
            }
        }
        if let pendingItem { visit(pendingItem.run) }
    }

    /// The number of runs that `forEach` visits, in linear time.
    func countJoinedRuns() -> Int {
        var runs = 0
        forEach { _ in runs += 1 }
        return runs
    }

    /// Visits the runs that end after `start` in log order, until `visit` returns false.
    func scan(from start: Position, _ visit: (Item) -> Bool) {
        let first = item(containing: start)?.run.first ?? start
        keys.scan(from: keys.search { $0.first >= first }) { items[index(of: $0)].map(visit) ?? false }
    }
}
