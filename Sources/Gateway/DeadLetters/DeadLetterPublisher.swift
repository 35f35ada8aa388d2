import AMQP
import Logging
import Messages
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// Publishes the dead letters of the queues that this node leads: takes them as a consumer of its own kind, and settles
/// each when all queues that it was routed to have it. So none is lost; after a failover some may come twice. What only
/// some of its queues took is published to the others again.
final class DeadLetterPublisher {
    /// Letters that found no taker are looked at this often.
    private static let retry = Interval.seconds(1)
    /// So many letters are routed before the event loop gets a break of `routingBreak`.
    private static let routingTurn = 1_024
    private static let routingBreak = Interval.milliseconds(1)
    /// The bytes of letters from all queues at which every source that holds some is paused.
    private static let byteLimit = 32 << 20
    /// Circles, and letters that cannot be read, are told of at most so often.
    private static let circleInterval = Interval.seconds(10)
    /// A queue that calls this long after its last letter has given the consumer up.
    private static let timeout = Interval.milliseconds(500)

    /// Stands for the topic bridge among a letter's queues.
    private static let bridge = GroupID.topology

    unowned let broker: BrokerLoop
    let targets = PublishTargets()
    private var sources: [GroupID: DeadLetterSource] = [:]
    private var outboxes: [GroupID: DeadLetterOutbox] = [:]
    /// The size of the letters of all sources.
    private var bytes = 0
    /// The sources with letters to route, in turn.
    private var busy = Ring<DeadLetterSource>()
    /// Letters that may be routed before the next break; 0 during a break.
    private var allowance = DeadLetterPublisher.routingTurn
    private var isRouting = false
    private var lastRetry = Instant.zero
    private var nextCircle = Instant.zero
    private var nextUnreadable = Instant.zero

    init(_ broker: BrokerLoop) { self.broker = broker }

    /// Takes the dead letters of a queue from now on.
    func serve(_ group: GroupID) {
        if let known = sources[group] {
            // It calls although it has one of this node: that one is not served any more.
            guard broker.now - known.lastUse >= DeadLetterPublisher.timeout else { return }
            end(known)
        }
        let handle = broker.handle(for: group)
        let source = handle.open { DeadLetterSource(handle: handle, session: $0, now: broker.now) }
        let options = ConsumerOptions(
            prefetch: DeadLetterSource.leastPrefetch, tag: "dead letters", takesDeadLetters: true)
        handle.client.attach(source.session, consumer: DeadLetterSource.consumer, options: options)
        sources[group] = source
    }

    /// A queue's letters have come.
    func take(_ bodies: MessageBodies, from first: UInt64, _ history: MessageHistory, of source: DeadLetterSource) {
        guard isCurrent(source) else { return }
        source.lastUse = broker.now
        source.adaptPrefetch(to: bodies.map(\.count).max() ?? 0)
        for (offset, body) in bodies.enumerated() { source.add(body, number: first + UInt64(offset), history) }
        bytes += bodies.bytes.count
        regulate(source)
        enlist(source)
    }

    private func isCurrent(_ source: DeadLetterSource) -> Bool { sources[source.handle.group] === source }

    private func regulate(_ source: DeadLetterSource) {
        source.regulate(isNodeFull: bytes >= DeadLetterPublisher.byteLimit)
    }

    // MARK: Routing

    /// Routes the letters that a source has lined up, now or after a break.
    private func enlist(_ source: DeadLetterSource) {
        guard !source.isListed, !source.unrouted.isEmpty || !source.sure.isEmpty else { return }
        source.isListed = true
        busy.append(source)
        routeSome()
    }

    private func routeSome() {
        guard !isRouting, allowance > 0 else { return }
        isRouting = true
        while allowance > 0, let source = busy.first {
            let isSure = !source.sure.isEmpty
            guard let number = isSure ? source.sure.popFirst() : source.unrouted.popFirst() else {
                source.isListed = false
                busy.popFirst()
                continue
            }
            allowance -= 1
            let letter = DeadLetterID(source: source, number: number)
            publish(letter, isSure: isSure)
            answered(letter)
        }
        isRouting = false
        guard allowance == 0 else { return }
        if let source = busy.popFirst() { busy.append(source) }
        broker.node.schedule(after: DeadLetterPublisher.routingBreak) { [weak self] in
            self?.allowance = DeadLetterPublisher.routingTurn
            self?.routeSome()
        }
    }

    /// Publishes a letter to those of its queues that do not have it.
    ///
    /// - Parameter isSure: the metadata here are as new as the letter.
    private func publish(_ id: DeadLetterID, isSure: Bool) {
        let source = id.source
        guard let known = id.unsettled, let reason = known.history.death else { return }
        // The metadata may be behind the queue.
        guard let record = broker.node.topology.queue(group: source.handle.group) else { return noteIncomplete(id) }
        let arguments = broker.node.topology.effectiveArguments(of: record)
        // Letters that are not to be published any more stay where they are.
        guard case .string(let exchange)? = arguments["dead-letter-exchange"] else { return end(source) }
        let override = arguments["dead-letter-routing-key"]?.key
        let time = broker.node.wallTime.milliseconds / 1_000
        let isMarked = broker.node.topology.isEnabled(.returningStores)
        let hasFurtherKeys = broker.node.topology.isEnabled(.deadLettersBeforeDeletion)
        known.message.withUnsafeBytes { buffer in
            guard let envelope = try? MessageView(buffer),
                let letter = try? DeadLetter(
                    envelope, queue: record.name, reason: reason,
                    history: record.hasClassicRules ? nil : known.history, time: time, isMarked: isMarked)
            else { return keepUnreadable(id, in: record) }
            let keys = letter.routingKeys(override: override)
            // What no message can carry was stored before it was refused.
            guard exchange.utf8.count <= 255, keys[0].count <= 255 else { return noteIncomplete(id) }
            let way = route(letter, of: envelope, keys, to: exchange, vhost: record.vhost)
            if known.takers.isEmpty {
                guard isSure || !way.queues.isEmpty && source.unsure.isEmpty else { return publishWhenSure(id) }
                if source.mayMove(topology: broker.node.topology.generation) { return noteIncomplete(id) }
                if way.queues.isEmpty, case .string("at-least-once")? = arguments["dead-letter-strategy"] {
                    return noteIncomplete(id)
                }
            }
            if let circle = way.circle, !known.hasCircled {
                source.letters[id.number]?.hasCircled = true
                broker.statistics.deadLetters.circled += 1
                tellCircle(from: letter.queue, to: circle, vhost: record.vhost)
            }
            var head = EnvelopeHead()
            Bytes(exchange).withUnsafeBytes { exchange in
                keys[0].withUnsafeBytes { key in
                    head.begin(
                        exchange: exchange, routingKey: key, deaths: isMarked ? letter.ownDeaths : 0,
                        furtherKeys: hasFurtherKeys ? letter.furtherKeys(override: override) : nil,
                        format: envelope.format)
                }
            }
            letter.encodedProperties(from: envelope).withUnsafeBytes { head.finish(properties: $0) }
            let trace = envelope.trace.flatMap { source.isNew($0, id.number) ? $0 : nil }
            if let trace {
                note(.deadLettered, of: trace, at: record)
                if way.queues.isEmpty { note(.unrouted, of: trace, at: record) }
            }
            source.letters[id.number]?.routed = RoutedLetter(
                head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
                bodyLength: envelope.body.count, priority: letter.properties.priority, histories: way.histories)
            for queue in way.queues where !known.takers.contains(queue) {
                if queue == DeadLetterPublisher.bridge {
                    // Repeating a refused letter would repeat it for all other subscribers too.
                    source.letters[id.number]?.open += 1
                    broker.publishToBridge(head, envelope.body, in: record.vhost, from: nil) { [self] _ in
                        answered(id, by: queue)
                    }
                    continue
                }
                if broker.planted(.buriesEarly) {
                    targets.target(queue, broker).publish(head, envelope.body)
                    continue
                }
                source.letters[id.number]?.open += 1
                outbox(for: queue).add(id, trace: trace)
            }
        }
    }

    private func outbox(for queue: GroupID) -> DeadLetterOutbox {
        if let known = outboxes[queue] { return known }
        let outbox = DeadLetterOutbox(queue, publisher: self)
        outboxes[queue] = outbox
        return outbox
    }

    /// There may be a way that this node has not heard of yet.
    private func publishWhenSure(_ letter: DeadLetterID) {
        let source = letter.source
        source.letters[letter.number]?.open += 1
        source.unsure.append(letter.number)
        if source.unsure.count == 1 { makeSure(of: source) }
    }

    /// One question at a time, for the letters that came before it: the answers to several may overtake each other.
    private func makeSure(of source: DeadLetterSource) {
        let asked = source.unsure
        broker.confirmMetadata { [self] isKnown in
            guard isCurrent(source) else { return }
            for number in asked {
                if isKnown {
                    source.sure.append(number)
                } else {
                    routeAgain(DeadLetterID(source: source, number: number))
                }
            }
            source.unsure.removeFirst(asked.count)
            if !source.unsure.isEmpty { makeSure(of: source) }
            enlist(source)
        }
    }

    /// Routes a letter. A queue to which it would return in an endless cycle is left out and named in `circle`.
    private func route(
        _ letter: DeadLetter, of envelope: MessageView, _ keys: [Bytes], to exchange: String, vhost: String
    ) -> (queues: [GroupID], histories: [GroupID], circle: String?) {
        let routing = broker.routeInternally(to: exchange, in: vhost, key: keys[0], otherKeys: Array(keys[1...])) {
            letter.routingProperties(of: envelope)
        }
        guard let routing else { return ([], [], nil) }
        var groups = routing.reachesBridge ? [DeadLetterPublisher.bridge] : []
        var circle: String?
        for group in routing.queues {
            guard let name = broker.node.topology.queue(group: group)?.name else { continue }
            if letter.isCycling(to: name) { circle = name } else { groups.append(group) }
        }
        return (groups, routing.histories, circle)
    }

    /// A newer release may have stored it, and its nodes can read it.
    private func keepUnreadable(_ letter: DeadLetterID, in queue: QueueRecord) {
        noteIncomplete(letter)
        guard broker.now >= nextUnreadable else { return }
        nextUnreadable = broker.now + DeadLetterPublisher.circleInterval
        broker.logger.error(
            "cannot read dead-lettered messages; they stay in their queue",
            metadata: ["queue": "\(queue.name)", "vhost": "\(queue.vhost)"])
    }

    private func tellCircle(from queue: String, to target: String, vhost: String) {
        guard broker.now >= nextCircle else { return }
        nextCircle = broker.now + DeadLetterPublisher.circleInterval
        broker.logger.warning(
            "dropping messages in a dead-letter cycle that has no consumer",
            metadata: ["queue": "\(queue)", "back_to": "\(target)", "vhost": "\(vhost)"])
    }

    private func note(_ step: TraceStep, of trace: String, at queue: QueueRecord) {
        broker.tracing.journal.note(
            TraceRecord(
                trace: trace, at: broker.node.instant, step: step, vhost: queue.vhost, queue: queue.name))
    }

    // MARK: Answers

    /// One queue has the letter, or its routing is over. With the last answer it is settled or put aside.
    func answered(_ letter: DeadLetterID, by queue: GroupID? = nil) {
        let source = letter.source
        guard var known = letter.unsettled else { return }
        precondition(known.open > 0, "a letter gets one answer from each of its queues")
        known.open -= 1
        if let queue { known.takers.append(queue) }
        source.letters[letter.number] = known
        guard known.open == 0 else { return }
        if let generation = known.incompleteIn {
            return source.keep(letter.number, hasTakers: !known.takers.isEmpty, topology: generation)
        }
        if !known.takers.isEmpty {
            broker.statistics.deadLetters.deadLettered += 1
        } else if !known.hasCircled {
            broker.statistics.deadLetters.unroutableDeadLetters += 1
        }
        known.routed?.storeInHistories(known.message, broker.notices)
        source.settled(letter.number)
        bytes -= known.message.count
        regulate(source)
        source.handle.client.settle(
            source.session, consumer: DeadLetterSource.consumer, letter.number...letter.number)
        source.handle.markDirty()
    }

    /// A queue cannot take the letter unless the topology changes.
    func notTaken(_ letter: DeadLetterID) {
        noteIncomplete(letter)
        answered(letter)
    }

    /// The letter's route is out of date or unknown. It is routed again within a second.
    func routeAgain(_ letter: DeadLetterID) {
        letter.source.letters[letter.number]?.incompleteIn = 0
        answered(letter)
    }

    private func noteIncomplete(_ letter: DeadLetterID) {
        let generation = letter.unsettled?.incompleteIn ?? broker.node.topology.generation
        letter.source.letters[letter.number]?.incompleteIn = generation
    }

    // MARK: Time

    /// Offers letters to full queues, tries again those that may have a new route, and ends what is not used. The
    /// letters stay here meanwhile, because if they were given back they would come again behind later ones.
    func tick(now: Instant) {
        guard !sources.isEmpty || !outboxes.isEmpty || !targets.isEmpty else { return }
        let ordered = outboxes.sorted { $0.key < $1.key }.map(\.value)
        if now - lastRetry >= DeadLetterPublisher.retry {
            lastRetry = now
            for outbox in ordered { outbox.recallIfOutdated() }
            outboxes = outboxes.filter { !$0.value.isIdle(now) }
            retry(now: now)
            targets.endIdle(now: now)
        }
        for outbox in ordered { outbox.send() }
    }

    private func retry(now: Instant) {
        for source in sources.values.sorted(by: { $0.handle.group < $1.handle.group }) where isCurrent(source) {
            regulate(source)
            source.retry(topology: broker.node.topology.generation)
            enlist(source)
            if source.letters.isEmpty && now - source.lastUse >= PublishTargets.idleLimit { end(source) }
        }
    }

    /// Takes no more letters of the queue; those that are not settled stay there.
    func end(_ source: DeadLetterSource) {
        if isCurrent(source) { sources[source.handle.group] = nil }
        bytes -= source.bytes
        precondition(bytes >= 0 && (bytes == 0 || !sources.isEmpty), "the bytes are those of the sources")
        source.removeAll()
        source.handle.close(source.session)
    }
}

extension TopologyValue {
    /// A routing key, which need not be text.
    fileprivate var key: Bytes? {
        switch self {
        case .string(let text): Bytes(text)
        case .bytes(let bytes): bytes
        default: nil
        }
    }
}
