import Primitives

/// The rows of a session's queue. A long queue is kept in pages, so that neither its growth nor its first change after
/// a snapshot copies all of it.
struct QueueRows: Sendable {
    private static var pageSize: Int { 2_048 }

    /// The oldest rows. It is empty only if `pages` is.
    private var front = Ring<QueuedMessage>()
    /// All but the last are full.
    private var pages: [[QueuedMessage]] = []
    private(set) var count = 0

    var first: QueuedMessage? { front.first }

    subscript(index: Int) -> QueuedMessage {
        get {
            let rest = index - front.count
            return rest < 0 ? front[index] : pages[rest / QueueRows.pageSize][rest % QueueRows.pageSize]
        }
        set {
            let rest = index - front.count
            guard rest >= 0 else {
                front[index] = newValue
                return
            }
            pages[rest / QueueRows.pageSize][rest % QueueRows.pageSize] = newValue
        }
    }

    mutating func append(_ item: QueuedMessage) {
        count += 1
        guard !pages.isEmpty || front.count == QueueRows.pageSize else { return front.append(item) }
        if pages.last?.count ?? QueueRows.pageSize == QueueRows.pageSize {
            pages.append([])
            pages[pages.count - 1].reserveCapacity(QueueRows.pageSize)
        }
        pages[pages.count - 1].append(item)
    }

    mutating func removeFirst() {
        front.popFirst()
        count -= 1
        guard front.isEmpty else { return }
        // An idle session keeps no buffer.
        guard !pages.isEmpty else {
            self = QueueRows()
            return
        }
        for item in pages.removeFirst() { front.append(item) }
    }
}
