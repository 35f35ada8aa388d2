import Primitives

/// The routing tables of one virtual host, compiled from its exchanges, queues and bindings and updated incrementally.
///
/// It is a class so that routing reads it in place. `Routing` copies a shared router before mutating it.
final class Router: @unchecked Sendable {
    fileprivate enum Table: Sendable {
        /// The default exchange: the key is the name of a queue.
        case defaultExchange
        case direct(BytesTable<DestinationSet>)
        case fanout(DestinationSet)
        case topic(TopicTrie)
        case headers(HeadersTable)
        case singleChoice(SingleChoiceTable)
        /// A recent-history exchange, with the name of its history queue.
        case history(DestinationSet, Bytes)
        case federation(DestinationSet, FederationFilter)
    }

    private struct Exchange: Sendable {
        /// 0 while the slot is free.
        var serial: UInt32
        var table: Table
        var alternate: Bytes?
        var name = ""
        var isDelayed = false
    }

    /// Distinguishes this router from all others of the same `Routing`, including deleted ones.
    let serial: UInt64
    private var exchanges: [Exchange] = []
    private var freeSlots: [UInt32] = []
    private var nextSerial: UInt32 = 0
    private var refs = BytesTable<ExchangeRef>()
    private var queues = BytesTable<GroupID>()

    init(serial: UInt64) { self.serial = serial }

    init(copying other: Router) {
        serial = other.serial
        exchanges = other.exchanges
        freeSlots = other.freeSlots
        nextSerial = other.nextSerial
        refs = other.refs
        queues = other.queues
    }

    func exchange(named name: UnsafeRawBufferPointer) -> ExchangeRef? { refs[name] }

    func queue(named name: UnsafeRawBufferPointer) -> GroupID? { queues[name] }
}

// MARK: - Changes

extension Router {
    /// - Parameter alternate: the exchange for messages that this one cannot route.
    func addExchange(_ record: ExchangeRecord, alternate: String?) {
        let table: Table =
            switch record.routingType {
            case .direct, .delayedMessage: record.name.isEmpty ? .defaultExchange : .direct(BytesTable())
            case .fanout: .fanout(DestinationSet())
            case .topic: .topic(TopicTrie())
            case .headers: .headers(HeadersTable())
            case .consistentHash: .singleChoice(SingleChoiceTable(.consistentHash(record.hashSource)))
            case .modulusHash: .singleChoice(SingleChoiceTable(.modulusHash))
            case .random: .singleChoice(SingleChoiceTable(.random))
            case .localRandom: .singleChoice(SingleChoiceTable(.localRandom))
            case .recentHistory: .history(DestinationSet(), Bytes(record.historyQueue ?? ""))
            case .federationUpstream: .federation(DestinationSet(), FederationFilter(record.arguments))
            }
        nextSerial &+= 1
        let exchange = Exchange(
            serial: nextSerial, table: table, alternate: alternate.map { Bytes($0) },
            name: record.name, isDelayed: record.type == .delayedMessage)
        let slot: UInt32
        if let freeSlot = freeSlots.popLast() {
            slot = freeSlot
            exchanges[Int(slot)] = exchange
        } else {
            slot = UInt32(exchanges.count)
            exchanges.append(exchange)
        }
        refs.set(Bytes(record.name), ExchangeRef(slot: slot, serial: nextSerial))
    }

    func setAlternate(of name: Bytes, _ alternate: String?) {
        guard let ref = name.withUnsafeBytes({ refs[$0] }) else { return }
        exchanges[Int(ref.slot)].alternate = alternate.map { Bytes($0) }
    }

    /// The bindings from and to it must have been removed.
    func removeExchange(_ name: Bytes) {
        guard let ref = name.withUnsafeBytes({ refs[$0] }) else { return }
        refs.remove(name)
        exchanges[Int(ref.slot)] = Exchange(serial: 0, table: .defaultExchange, alternate: nil)
        freeSlots.append(ref.slot)
    }

    func addQueue(_ name: Bytes, _ target: GroupID) { queues.set(name, target) }

    /// The bindings to it must have been removed.
    func removeQueue(_ name: Bytes) { queues.remove(name) }

    func bind(_ binding: Binding) { change(binding, isNew: true) }

    func unbind(_ binding: Binding) { change(binding, isNew: false) }

    private func change(_ binding: Binding, isNew: Bool) {
        guard let slot = slot(of: binding.source), let destination = destination(binding.destination) else { return }
        exchanges[slot].table.change(binding, destination, isNew: isNew)
    }

    private func slot(of exchange: String) -> Int? {
        Bytes(exchange).withUnsafeBytes { refs[$0] }.map { Int($0.slot) }
    }

    private func destination(_ destination: BindingDestination) -> RouterDestination? {
        switch destination {
        case .queue(let name): Bytes(name).withUnsafeBytes { queues[$0] }.map { .queue($0) }
        case .exchange(let name): slot(of: name).map { .exchange(UInt32($0)) }
        }
    }
}

extension Router.Table {
    /// Appends the matches of an additional routing key. Only default, direct and topic exchanges use such keys.
    fileprivate func match(
        _ key: UnsafeRawBufferPointer, _ queues: borrowing BytesTable<GroupID>, _ buffer: inout RouteBuffer
    ) {
        switch self {
        case .defaultExchange:
            if let target = queues[key] { buffer.targets.append(target) }
        case .direct(let keys): _ = keys.withValue(key) { set in buffer.append(set) }
        case .topic(let trie): trie.match(key, into: &buffer)
        case .fanout, .headers, .singleChoice, .history, .federation: break
        }
    }

    fileprivate mutating func change(_ binding: Binding, _ destination: RouterDestination, isNew: Bool) {
        // Move the payload out, leaving `defaultExchange` as a placeholder, so that mutating it does not copy it.
        let table = self
        self = .defaultExchange
        switch consume table {
        case .defaultExchange: break
        case .direct(var keys):
            keys.update(binding.routingKey, initial: { DestinationSet() }) { set in
                if isNew { set.insert(destination) } else { set.remove(destination) }
                return !set.isEmpty
            }
            self = .direct(keys)
        case .fanout(var set):
            if isNew { set.insert(destination) } else { set.remove(destination) }
            self = .fanout(set)
        case .history(var set, let queue):
            if isNew { set.insert(destination) } else { set.remove(destination) }
            self = .history(set, queue)
        case .federation(var set, let filter):
            if isNew { set.insert(destination) } else { set.remove(destination) }
            self = .federation(set, filter)
        case .topic(var trie):
            if isNew {
                trie.insert(binding.routingKey, destination)
            } else {
                trie.remove(binding.routingKey, destination)
            }
            self = .topic(trie)
        case .headers(var rows):
            if isNew {
                rows.insert(binding.arguments, destination)
            } else {
                rows.remove(binding.arguments, destination)
            }
            self = .headers(rows)
        case .singleChoice(var rows):
            if isNew { rows.insert(binding, destination) } else { rows.remove(binding, destination) }
            self = .singleChoice(rows)
        }
    }
}

// MARK: - Routing

extension Router {
    /// Fills `buffer.targets`, which must be empty. Returns false if the exchange no longer exists.
    func route(
        _ ref: ExchangeRef, key: UnsafeRawBufferPointer, into buffer: inout RouteBuffer,
        headers: (String) -> TopologyValue?, headerNames: () -> [String],
        properties: (HashedProperty) -> TopologyValue?,
        isLocal: (GroupID) -> Bool
    ) -> Bool {
        guard Int(ref.slot) < exchanges.count, exchanges[Int(ref.slot)].serial == ref.serial else { return false }
        let isUnique = visit(exchanges[Int(ref.slot)], key, &buffer, headers, headerNames, properties, isLocal)
        if buffer.pending.isEmpty && isUnique { return true }
        if !buffer.pending.isEmpty {
            visitPending(from: ref.slot, key, &buffer, headers, headerNames, properties, isLocal)
        }
        RouteBuffer.sortUnique(&buffer.targets)
        return true
    }

    /// Visits the exchanges reached from `origin`, each once, so that a cycle of bindings ends.
    private func visitPending(
        from origin: UInt32, _ key: UnsafeRawBufferPointer, _ buffer: inout RouteBuffer,
        _ headers: (String) -> TopologyValue?, _ headerNames: () -> [String],
        _ properties: (HashedProperty) -> TopologyValue?,
        _ isLocal: (GroupID) -> Bool
    ) {
        var seen = [Bool](repeating: false, count: exchanges.count)
        seen[Int(origin)] = true
        var cursor = 0
        while cursor < buffer.pending.count {
            let slot = Int(buffer.pending[cursor])
            cursor += 1
            buffer.work += 1
            if seen[slot] { continue }
            seen[slot] = true
            _ = visit(exchanges[slot], key, &buffer, headers, headerNames, properties, isLocal)
        }
    }

    /// Appends the destinations of one exchange, or its alternate when it has none for this message. Returns whether
    /// the appended queues are known to be sorted and without repetition.
    private func visit(
        _ exchange: Exchange, _ key: UnsafeRawBufferPointer, _ buffer: inout RouteBuffer,
        _ headers: (String) -> TopologyValue?, _ headerNames: () -> [String],
        _ properties: (HashedProperty) -> TopologyValue?,
        _ isLocal: (GroupID) -> Bool
    ) -> Bool {
        let targets = buffer.targets.count
        let pending = buffer.pending.count
        var isUnique = true
        if exchange.isDelayed { buffer.delayedExchanges.append(exchange.name) }
        switch exchange.table {
        case .defaultExchange:
            if let target = queues[key] { buffer.targets.append(target) }
        case .direct(let keys):
            _ = keys.withValue(key) { set in buffer.append(set) }
        case .fanout(let set): buffer.append(set)
        case .history(let set, let queue):
            buffer.append(set)
            buffer.dependsOnHeaders = true
            if headers("x-recent-history-no-store") != .bool(true), let group = queue.withUnsafeBytes({ queues[$0] }) {
                buffer.historyQueues.append(group)
            }
        case .federation(let set, let filter):
            buffer.dependsOnHeaders = true
            if filter.passes(headers(FederationFilter.routeHeader)) { buffer.append(set) }
        case .topic(let trie):
            trie.match(key, into: &buffer)
            isUnique = buffer.targets.count - targets < 2
        case .headers(let rows):
            buffer.dependsOnHeaders = true
            rows.match(headers, names: headerNames, into: &buffer)
            isUnique = buffer.targets.count - targets < 2
        case .singleChoice(let table):
            buffer.work += table.work
            if let choice = buffer.earlierDecision(of: exchange.name) {
                if case .exchange(let name) = choice, let slot = slot(of: name) { buffer.pending.append(UInt32(slot)) }
                break
            }
            switch table.choose(buffer.hash(for: table.rule, key, headers, properties), isLocal) {
            case .queue(let target)?:
                buffer.targets.append(target)
                buffer.recordDecision(of: exchange.name, for: .queue(target))
            case .exchange(let slot)?:
                buffer.pending.append(slot)
                buffer.recordDecision(of: exchange.name, for: .exchange(exchanges[Int(slot)].name))
            case nil: break
            }
        }
        if !buffer.otherKeys.isEmpty {
            isUnique = false
            let keys = buffer.otherKeys
            for key in keys { key.withUnsafeBytes { exchange.table.match($0, queues, &buffer) } }
        }
        let isBridged = buffer.bridgedExchange?.serial == exchange.serial
        if isBridged { buffer.reachedBridgedExchange = true }
        guard let alternate = exchange.alternate else { return isUnique }
        if buffer.targets.count > targets {
            buffer.recordDecision(of: exchange.name, for: .queue(buffer.targets[targets]))
        } else if buffer.pending.count == pending, buffer.earlierDecision(of: exchange.name) == nil,
            let ref = alternate.withUnsafeBytes({ refs[$0] })
        {
            if isBridged { buffer.dependsOnBridge = true }
            if !(isBridged && buffer.isBridged) { buffer.pending.append(ref.slot) }
            buffer.hasUsedAlternate = !buffer.delayedExchanges.isEmpty
        }
        return isUnique
    }
}

extension RouteBuffer {
    fileprivate mutating func append(_ set: DestinationSet) {
        if set.queues.count == 1 { targets.append(set.queues[0]) } else { targets.append(contentsOf: set.queues) }
        if !set.exchanges.isEmpty { pending.append(contentsOf: set.exchanges) }
    }

    fileprivate mutating func recordDecision(of exchange: String, for destination: RouteDecision.Destination) {
        if !delayedExchanges.isEmpty { decisions.append(RouteDecision(exchange: exchange, destination: destination)) }
    }

    fileprivate func earlierDecision(of exchange: String) -> RouteDecision.Destination? {
        earlierDecisions.first { $0.exchange.hasSameBytes(as: exchange) }?.destination
    }

    /// The hash or random number that selects a binding for the message.
    fileprivate mutating func hash(
        for rule: SingleChoiceTable.Rule, _ key: UnsafeRawBufferPointer, _ headers: (String) -> TopologyValue?,
        _ properties: (HashedProperty) -> TopologyValue?
    ) -> UInt64 {
        switch rule {
        case .consistentHash(.routingKey), .modulusHash: return StableHash.hash(key)
        case .consistentHash(.header(let name)):
            dependsOnHeaders = true
            return StableHash.hash(headers(name))
        case .consistentHash(.property(let property)):
            dependsOnHeaders = true
            return StableHash.hash(properties(property))
        case .random, .localRandom:
            dependsOnHeaders = true
            return random.next()
        }
    }

    fileprivate static func sortUnique(_ targets: inout [GroupID]) {
        guard targets.count > 1 else { return }
        targets.sort()
        var uniqueCount = 1
        for index in 1..<targets.count where targets[index] != targets[uniqueCount - 1] {
            targets[uniqueCount] = targets[index]
            uniqueCount += 1
        }
        targets.removeLast(targets.count - uniqueCount)
    }
}
