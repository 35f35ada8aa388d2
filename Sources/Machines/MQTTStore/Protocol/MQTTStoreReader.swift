package import MQTT
package import Primitives

/// Answers queries from a store's state, and from the entries that are in memory.
package struct MQTTStoreReader {
    /// An answer takes no further messages once it has this many bytes.
    static let pageSize = 256 << 10

    let machine: MQTTStoreMachine
    private let time: WallTime
    let content: (StoredMessage) -> MQTTMessage?
    private let share: (StoredMessage) -> Bool
    /// The entries that have to be read, after `answer` has returned nil.
    package internal(set) var missing: [LogIndex] = []
    /// The cost of the answers so far, in the units of ``MQTTStoreWork``.
    package private(set) var work = 0

    /// - Parameters:
    ///   - content: returns nil if the message's entry is not in memory.
    ///   - share: returns whether the gateway keeps the message, so that a page needs only a reference to it.
    package init(
        _ machine: MQTTStoreMachine, time: WallTime, content: @escaping (StoredMessage) -> MQTTMessage?,
        share: @escaping (StoredMessage) -> Bool = { _ in false }
    ) {
        self.machine = machine
        self.time = time
        self.content = content
        self.share = share
    }

    /// Returns nil if entries have to be read first.
    package mutating func answer(_ query: MQTTStoreQuery) -> MQTTStoreAnswer? {
        switch query {
        case .hasSession(let clientID):
            return .hasSession(machine.queues.sessions.clients[clientID] != nil || machine.hasPendingWill(of: clientID))
        case .hasPendingWill(let clientID): return .hasPendingWill(machine.hasPendingWill(of: clientID))
        case .retained(let filters): return retained(filters)
        case .messages(let ids):
            let page = page(of: ids)
            return page.messages.isEmpty && !ids.isEmpty ? nil : .messages(page)
        case .summary: return .summary(MQTTStoreSummary(machine, listsShared: true))
        case .sessions(let selection): return sessions(selection)
        case .export(let cursor): return export(from: cursor)
        }
    }

    /// Answers a `retained` query whose search has finished.
    package mutating func answer(_ search: RetainedSearch) -> MQTTStoreAnswer {
        search.matches.map { answer($0) } ?? .tooManyRetained
    }

    private mutating func retained(_ filters: [Bytes]) -> MQTTStoreAnswer {
        guard !filters.isEmpty else {
            // Even `#` does not match topics that begin with `$`, so list all messages without a filter.
            let all = machine.queues.messages.messages(after: 0).lazy.filter { $0.retainedSlot != 0 }
            return answer(all.map { RetainedMatch(message: $0.id, filter: 0) })
        }
        var search = RetainedSearch(filters, in: machine)
        work += search.proceed(limit: .max)
        return answer(search)
    }

    private mutating func answer(_ matches: [RetainedMatch]) -> MQTTStoreAnswer {
        work += matches.count
        return .retained(matches, page(of: matches.lazy.map(\.message)))
    }

    /// Returns the messages up to the first that is not in memory. Adds the entries still needed to `missing`.
    private mutating func page(of ids: some Sequence<UInt64>) -> MessagePage {
        var page = MessagePage()
        var size = 0
        missing = []
        for id in ids {
            guard size < MQTTStoreReader.pageSize else { break }
            work += MQTTStoreWork.lookup
            guard let message = machine.queues.messages[id], !message.isExpired(at: time) else {
                if missing.isEmpty { page.messages.append(nil) }
                continue
            }
            size += 16 + message.length
            if missing.isEmpty && share(message) {
                page.references[page.messages.count] = MessagePage.Reference(id: id, age: message.age(at: time))
                page.messages.append(nil)
            } else if missing.isEmpty, let content = content(message) {
                page.messages.append(MessagePage.Message(content: content, age: message.age(at: time)))
            } else if missing.last != message.index {
                missing.append(message.index)
            }
        }
        return page
    }

    private mutating func sessions(_ selection: SessionSelection) -> MQTTStoreAnswer {
        let table = machine.queues.sessions
        let rules = machine.rules
        guard !selection.isExact else {
            let session = table.clients[selection.prefix].flatMap { table[$0] }
            let page = session.map { [SessionSummary($0, isDetailed: true, rules: rules)] } ?? []
            return .sessions(page, matching: page.count)
        }
        let prefix = selection.prefix.toArray()
        var rows: [(clientID: Bytes, number: UInt64, backlog: Int)] = []
        var matchCount = 0
        work += table.count
        for (clientID, number) in table.clients where clientID.withUnsafeBytes({ $0.starts(with: prefix) }) {
            matchCount += 1
            guard selection.after.precedes(clientID) else { continue }
            let backlog: Int? =
                switch selection.order {
                case .clientID: nil
                case .mostMessages: table.read(number) { $0.queue.unfinished }
                case .mostBytes: table.read(number) { $0.queuedBytes }
                }
            rows.append((clientID, number, backlog ?? 0))
        }
        let page = rows.smallest(selection.limit) {
            $0.backlog == $1.backlog ? $0.clientID.precedes($1.clientID) : $0.backlog > $1.backlog
        }
        return .sessions(
            page.compactMap { row in table[row.number].map { SessionSummary($0, isDetailed: false, rules: rules) }
            },
            matching: matchCount)
    }
}

extension StoredMessage {
    package func age(at time: WallTime) -> UInt64 { time.milliseconds - min(time, storedAt).milliseconds }
}
