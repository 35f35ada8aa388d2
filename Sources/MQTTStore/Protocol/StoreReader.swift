package import MQTT
package import Primitives

/// Answers queries from a store's state, and from the entries that are in memory.
package struct StoreReader {
    /// The bytes of messages from which an answer takes no further one.
    static let pageSize = 256 << 10

    let machine: StoreMachine
    private let time: WallTime
    let content: (StoredMessage) -> MQTTMessage?
    /// The entries that have to be read, after `answer` has returned nil.
    package internal(set) var missing: [LogIndex] = []
    /// The cost of its searches, in the units of `StoreMachine.workLimit`.
    package private(set) var work = 0

    /// - Parameter content: returns nil if the message's entry is not in memory.
    package init(_ machine: StoreMachine, time: WallTime, content: @escaping (StoredMessage) -> MQTTMessage?) {
        (self.machine, self.time, self.content) = (machine, time, content)
    }

    /// Returns nil if entries have to be read first.
    package mutating func answer(_ query: StoreQuery) -> StoreAnswer? {
        switch query {
        case .hasSession(let clientID): return .hasSession(machine.queues.sessions.clients[clientID] != nil)
        case .retained(let filters): return retained(filters)
        case .messages(let ids):
            let page = page(of: ids)
            return page.messages.isEmpty && !ids.isEmpty ? nil : .messages(page)
        case .summary: return .summary(StoreSummary(machine, listsShared: true))
        case .sessions(let selection): return sessions(selection)
        case .export(let cursor): return export(from: cursor)
        }
    }

    private mutating func retained(_ filters: [Bytes]) -> StoreAnswer {
        var matches: [RetainedMatch] = []
        for (position, filter) in filters.enumerated() {
            guard work <= RetainedMessages.searchLimit else { return .tooManyRetained }
            matches += machine.retained.messages(matching: filter, work: &work).map {
                RetainedMatch(message: $0, filter: position)
            }
            guard matches.count <= 2 * max(machine.limits.retainedMessages, machine.retained.count) else {
                return .tooManyRetained
            }
        }
        if filters.isEmpty {
            matches = machine.retained.allMessages.map { RetainedMatch(message: $0, filter: 0) }
            work += matches.count
        }
        if filters.count > 1 { matches.sort { ($0.message, $0.filter) < ($1.message, $1.filter) } }
        return .retained(matches, page(of: matches.lazy.map(\.message)))
    }

    /// Returns the first messages, up to one that is not in memory, and notes the entries that the rest of the page
    /// needs.
    private mutating func page(of ids: some Sequence<UInt64>) -> MessagePage {
        var (page, size) = (MessagePage(), 0)
        missing = []
        for id in ids {
            guard size < StoreReader.pageSize else { break }
            guard let message = machine.queues.messages[id], !message.isExpired(at: time) else {
                if missing.isEmpty { page.messages.append(nil) }
                continue
            }
            size += 16 + message.length
            if missing.isEmpty, let content = content(message) {
                page.messages.append(MessagePage.Message(content: content, age: message.age(at: time)))
            } else if missing.last != message.index {
                missing.append(message.index)
            }
        }
        return page
    }

    private mutating func sessions(_ selection: SessionSelection) -> StoreAnswer {
        let table = machine.queues.sessions
        guard !selection.isExact else {
            let found = table.clients[selection.prefix].flatMap { table[$0] }
            return .sessions(found.map { [SessionSummary($0, isDetailed: true)] } ?? [], matching: found == nil ? 0 : 1)
        }
        let prefix = selection.prefix.toArray()
        var rows: [(clientID: Bytes, number: UInt64, backlog: Int)] = []
        var matching = 0
        work += table.count
        for (clientID, number) in table.clients where clientID.withUnsafeBytes({ $0.starts(with: prefix) }) {
            matching += 1
            guard selection.after.precedes(clientID) else { continue }
            let backlog = selection.ordersByBacklog ? table.read(number) { $0.queue.unfinished } : nil
            rows.append((clientID, number, backlog ?? 0))
        }
        let page = rows.least(selection.limit) {
            $0.backlog == $1.backlog ? $0.clientID.precedes($1.clientID) : $0.backlog > $1.backlog
        }
        return .sessions(
            page.compactMap { row in table[row.number].map { SessionSummary($0, isDetailed: false) } },
            matching: matching)
    }
}

extension StoredMessage {
    /// How long the message has been stored, in milliseconds.
    package func age(at time: WallTime) -> UInt64 { time.milliseconds - min(time, storedAt).milliseconds }
}
