import Primitives

/// The never-delivered messages of one group, in log order.
struct GroupBacklog: Sendable {
    /// The first page. It is empty only if the whole backlog is.
    private var front = BacklogPage()
    /// The other pages, from `next` on. None of them is empty.
    private var pages: [BacklogPage] = []
    private var next = 0

    /// The first run. Its count is 0 if the backlog is empty.
    var head: BacklogPage.Run { front.head }
    /// The position after the last message.
    var end: Position { pages.last?.end ?? front.end }

    /// Appends messages, which must follow all earlier ones in log order.
    mutating func append(_ messages: MessageRun) {
        if pages.isEmpty && !front.isFull { return front.append(messages) }
        if pages.isEmpty || pages[pages.count - 1].isFull { pages.append(BacklogPage()) }
        pages[pages.count - 1].append(messages)
    }

    /// Removes up to `head.count` messages.
    mutating func removeFirst(_ count: UInt16) {
        front.removeFirst(count)
        if front.head.count == 0 && !pages.isEmpty {
            front = pages[next]
            pages[next] = BacklogPage()
            next += 1
            if next > pages.count / 2 { (pages, next) = (Array(pages[next...]), 0) }
        }
    }

    /// The index in `pages` of the page that contains `position`; nil for `front`.
    private func page(of position: Position) -> Int? {
        position < front.end ? nil : (next..<pages.count).partitioningIndex { pages[$0].end > position }
    }

    /// Returns the run that contains `position`, which must be present.
    func run(containing position: Position) -> BacklogPage.Run {
        var foundRun = head
        (page(of: position).map { pages[$0] } ?? front).forEach { if $0.first <= position { foundRun = $0 } }
        return foundRun
    }

    /// Removes a message, which must be present and not the first. Returns by how much the number of runs changed.
    mutating func remove(_ position: Position) -> Int {
        let index = page(of: position)
        let oldPage = index.map { pages[$0] } ?? front
        var newPages = GroupBacklog()
        // Splitting runs makes a page grow, so spread an overfull page over several pages.
        func appendToNewPages(_ run: MessageRun) {
            if oldPage.isOverfull { newPages.append(run) } else { newPages.front.append(run) }
        }
        var runCountChange = -1
        oldPage.forEach { run in
            var rest = run.messages(of: 0)
            guard run.first <= position && position < run.end else { return appendToNewPages(rest) }
            let before = rest.split(at: Int(position.rawValue - run.first.rawValue))
            _ = rest.split(at: 1)
            for part in [before, rest] where part.count > 0 {
                appendToNewPages(part)
                runCountChange += 1
            }
        }
        if let index {
            pages.replaceSubrange(index...index, with: newPages.head.count > 0 ? [newPages.front] + newPages.pages : [])
        } else {
            front = newPages.front
            pages.insert(contentsOf: newPages.pages, at: next)
        }
        if next == pages.count { (pages, next) = ([], 0) }
        return runCountChange
    }

    func forEach(_ visit: (BacklogPage.Run) -> Void) {
        front.forEach(visit)
        for page in pages[next...] { page.forEach(visit) }
    }
}
