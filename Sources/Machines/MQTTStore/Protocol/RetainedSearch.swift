import MQTT
package import Primitives

/// Incrementally finds the retained messages for a query's filters, in the topics as they were at the start.
package struct RetainedSearch {
    private let retained: RetainedMessages
    private let filters: [Bytes]
    private let maxMatches: Int
    /// The filter that is being searched.
    private var position = 0
    private var search = TopicTree.Search()
    private var workDone = 0
    /// Nil if there are too many matches or the search takes too long. Sorted by message once finished.
    private(set) var matches: [RetainedMatch]? = []
    package private(set) var isFinished = false

    package init(_ filters: [Bytes], in machine: borrowing MQTTStoreMachine) {
        retained = machine.retained
        self.filters = filters
        maxMatches = 2 * max(machine.limits.retainedMessages, machine.retained.count)
    }

    /// Searches until the work reaches `limit`, and returns the work.
    package mutating func proceed(limit: Int) -> Int {
        let start = workDone
        while position < filters.count && matches != nil {
            guard workDone - start < limit else { return workDone - start }
            let rest = limit - (workDone - start)
            let matchingIDs = retained.messages(matching: filters[position], &search, limit: rest, work: &workDone)
            for id in matchingIDs { matches?.append(RetainedMatch(message: id, filter: position)) }
            guard search.isFinished else { continue }
            position += 1
            search = TopicTree.Search()
            let isTooLong = position < filters.count && workDone > RetainedMessages.searchLimit
            if isTooLong || matches?.count ?? 0 > maxMatches { matches = nil }
        }
        matches?.sort { ($0.message, $0.filter) < ($1.message, $1.filter) }
        isFinished = true
        return workDone - start + (matches?.count ?? 0)
    }
}
