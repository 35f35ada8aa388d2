import AMQP
import Logging
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Topology

/// Publishes the dead letters of the queues that this node leads: takes them as a consumer of its own kind, and settles
/// each when all queues that it was routed to have it. So none is lost; after a failover some may come twice. What only
/// some of its queues took is published to the others again.
final class DeadLetterPublisher {
    /// A dead letter under way. Its number alone does not name it: a session that takes the place of a lost one begins
    /// again at 1.
    private struct Letter {
        var group: GroupID
        var session: SessionID
        var number: UInt64
    }

    /// Letters that found no taker are tried again after this.
    private static let retry = Interval.seconds(1)
    /// Circles, and letters that cannot be read, are told of at most so often.
    private static let circleInterval = Interval.seconds(10)
    /// A queue that calls this long after its last letter has given the consumer up.
    private static let patience = Interval.milliseconds(500)

    private unowned let broker: BrokerLoop
    private var sources: [GroupID: DeadLetterSource] = [:]
    private let targets = PublishTargets()
    private var lastRetry = Instant.zero
    private var nextCircle = Instant.zero
    private var nextUnreadable = Instant.zero

    init(_ broker: BrokerLoop) { self.broker = broker }

    /// Takes the dead letters of a queue from now on.
    func serve(_ group: GroupID) {
        if let known = sources[group] {
            // It calls although it has one of this node: that one is not served any more.
            guard broker.now - known.lastUse >= DeadLetterPublisher.patience else { return }
            end(known)
        }
        let handle = broker.handle(for: group)
        let source = handle.open { DeadLetterSource(handle: handle, session: $0, now: broker.now) }
        let options = ConsumerOptions(
            prefetch: DeadLetterSource.prefetch.lowerBound, tag: "dead letters", takesDeadLetters: true)
        handle.client.attach(source.session, consumer: DeadLetterSource.consumer, options: options)
        sources[group] = source
    }

    /// A queue's letters have come.
    func take(_ bodies: MessageBodies, from first: UInt64, _ history: MessageHistory, of source: DeadLetterSource) {
        let group = source.handle.group
        source.lastUse = broker.now
        source.adaptPrefetch(to: bodies.map(\.count).max() ?? 0)
        var number = first
        for body in bodies where sources[group] === source {
            source.letters[number] = UnsettledLetter(message: body, history: history)
            let letter = Letter(group: group, session: source.session, number: number)
            publish(letter, of: source)
            answered(letter)
            number += 1
        }
    }

    private func source(_ id: SessionID, at group: GroupID) -> DeadLetterSource? {
        guard let source = sources[group], source.session == id else { return nil }
        return source
    }

    // MARK: Letters

    /// Publishes a letter to those of its queues that do not have it.
    ///
    /// - Parameter isSure: the metadata here are as new as the letter.
    private func publish(_ id: Letter, of source: DeadLetterSource, isSure: Bool = false) {
        guard let known = source.letters[id.number], let reason = known.history.death else { return }
        // The metadata may be behind the queue.
        guard let record = broker.node.topology.queue(group: id.group) else { return noteIncomplete(id) }
        let arguments = broker.node.topology.effectiveArguments(of: record)
        // Letters that are not to be published any more stay where they are.
        guard case .string(let exchange)? = arguments["dead-letter-exchange"] else { return end(source) }
        let override = arguments["dead-letter-routing-key"]?.key
        let time = broker.node.wallTime.milliseconds / 1_000
        let isMarked = broker.node.topology.isEnabled(.returningStores)
        let hasFurtherKeys = broker.node.topology.isEnabled(.queueRules4)
        known.message.withUnsafeBytes { buffer in
            guard let envelope = try? Envelope(buffer),
                let letter = try? DeadLetter(
                    envelope, queue: record.name, reason: reason,
                    history: record.hasClassicRules ? nil : known.history, time: time, isMarked: isMarked)
            else { return keepUnreadable(id, in: record) }
            let keys = letter.routingKeys(override: override)
            // What no message can carry was stored before it was refused.
            guard exchange.utf8.count <= 255, keys[0].count <= 255 else { return noteIncomplete(id) }
            let way = route(letter, keys, to: exchange, vhost: record.vhost)
            if known.takers.isEmpty {
                guard isSure || !way.queues.isEmpty && source.unsure.isEmpty else { return publishWhenSure(id) }
                if source.mayMove(topology: broker.node.topology.generation) { return noteIncomplete(id) }
                if way.queues.isEmpty, case .string("at-least-once")? = arguments["dead-letter-strategy"] {
                    return noteIncomplete(id)
                }
            }
            if let circle = way.circle, !known.hasCircled {
                source.letters[id.number]?.hasCircled = true
                broker.statistics.endedTraffic.circled += 1
                tellCircle(from: letter.queue, to: circle, vhost: record.vhost)
            }
            var head = EnvelopeHead()
            Bytes(exchange).withUnsafeBytes { exchange in
                keys[0].withUnsafeBytes { key in
                    head.begin(
                        exchange: exchange, routingKey: key, deaths: isMarked ? letter.ownDeaths : 0,
                        furtherKeys: hasFurtherKeys ? letter.furtherKeys(override: override) : nil)
                }
            }
            letter.encodedProperties(from: envelope).withUnsafeBytes { head.finish(properties: $0) }
            let trace = envelope.trace.flatMap { source.isNew($0, id.number) ? $0 : nil }
            if let trace {
                note(.deadLettered, of: trace, at: record)
                if way.queues.isEmpty { note(.unrouted, of: trace, at: record) }
            }
            if !way.histories.isEmpty { source.letters[id.number]?.memory = LetterMemory(head, in: way.histories) }
            for queue in way.queues where !known.takers.contains(queue) {
                let taken = { [self] (isStored: Bool) in isStored ? answered(id, by: queue) : notTaken(id) }
                let isAwaited = !broker.planted(.buriesEarly)
                let isSent = targets.target(queue, broker).publish(
                    head, envelope.body, priority: letter.properties.priority, trace: trace, isAwaited ? taken : nil)
                if !isSent {
                    noteIncomplete(id)
                } else if isAwaited {
                    source.letters[id.number]?.open += 1
                }
            }
        }
    }

    /// There may be a way that this node has not heard of yet.
    private func publishWhenSure(_ letter: Letter) {
        guard let source = source(letter.session, at: letter.group) else { return }
        source.letters[letter.number]?.open += 1
        source.unsure.append(letter.number)
        if source.unsure.count == 1 { makeSure(of: source) }
    }

    /// One question at a time, for the letters that came before it: the answers to several may overtake each other.
    private func makeSure(of source: DeadLetterSource) {
        let (group, session, asked) = (source.handle.group, source.session, source.unsure)
        broker.confirmMetadata { [self] isCurrent in
            guard let source = self.source(session, at: group) else { return }
            if !isCurrent { source.isWayUnknown = true }
            for number in asked where sources[group] === source {
                let letter = Letter(group: group, session: session, number: number)
                if isCurrent { publish(letter, of: source, isSure: true) } else { noteIncomplete(letter) }
                answered(letter)
            }
            source.unsure.removeFirst(asked.count)
            if !source.unsure.isEmpty { makeSure(of: source) }
        }
    }

    /// The queues that take a letter: those that it would come back to for ever do not.
    private func route(
        _ letter: DeadLetter, _ keys: [Bytes], to exchange: String, vhost: String
    ) -> (queues: [GroupID], histories: [GroupID], circle: String?) {
        let topology = broker.node.topology
        let exchange = topology.plainName(exchange: exchange, vhost: vhost)
        guard let host = topology.virtualHostRef(vhost),
            let ref = Bytes(exchange).withUnsafeBytes({ topology.exchangeRef($0, in: host) })
        else { return ([], [], nil) }
        var buffer = RouteBuffer(seed: broker.randomNumber(), at: broker.node.nodeID)
        buffer.otherKeys = Array(keys.dropFirst())
        keys[0].withUnsafeBytes { key in
            _ = topology.route(
                ref, in: host, key: key, into: &buffer,
                headers: { letter.properties.headers?[$0].map { TopologyValue($0) } },
                properties: { letter.properties[$0] })
        }
        var reached = buffer.targets
        if reached.isEmpty && exchange.isEmpty {
            reached += keys[0].withUnsafeBytes { topology.queueTarget(forLineEndsIn: $0, in: host) }.map { [$0] } ?? []
        }
        var groups: [GroupID] = []
        var circle: String?
        for group in reached {
            guard let name = topology.queue(group: group)?.name else { continue }
            if letter.isCycling(to: name) { circle = name } else { groups.append(group) }
        }
        return (groups, buffer.histories, circle)
    }

    /// A newer release may have stored it, and its nodes can read it.
    private func keepUnreadable(_ letter: Letter, in queue: QueueRecord) {
        noteIncomplete(letter)
        guard broker.now >= nextUnreadable else { return }
        nextUnreadable = broker.now + DeadLetterPublisher.circleInterval
        broker.logger.error(
            "dead letters cannot be read and stay in their queue",
            metadata: ["queue": "\(queue.name)", "vhost": "\(queue.vhost)"])
    }

    private func tellCircle(from queue: String, to target: String, vhost: String) {
        guard broker.now >= nextCircle else { return }
        nextCircle = broker.now + DeadLetterPublisher.circleInterval
        broker.logger.warning(
            "dead letters go round in a circle without anybody who takes them: they are dropped",
            metadata: ["queue": "\(queue)", "back_to": "\(target)", "vhost": "\(vhost)"])
    }

    private func note(_ step: TraceStep, of trace: String, at queue: QueueRecord) {
        broker.tracing.journal.note(
            TraceRecord(
                trace: trace, at: broker.node.instant, step: step, vhost: queue.vhost, queue: queue.name))
    }

    /// One queue has the letter, or its routing is over: with the last answer it is settled, or tried again.
    private func answered(_ letter: Letter, by queue: GroupID? = nil) {
        guard let source = source(letter.session, at: letter.group), var known = source.letters[letter.number] else {
            return
        }
        known.open -= 1
        if let queue { known.takers.append(queue) }
        source.letters[letter.number] = known
        guard known.open == 0 else { return }
        guard !known.isIncomplete else {
            if known.takers.isEmpty {
                source.keep(letter.number, topology: broker.node.topology.generation)
            } else {
                source.unfinished.append(letter.number)
            }
            return
        }
        if !known.takers.isEmpty {
            broker.statistics.endedTraffic.buried += 1
        } else if !known.hasCircled {
            broker.statistics.endedTraffic.dropped += 1
        }
        known.memory?.store(known.message, broker.notices)
        source.settled(letter.number)
        source.handle.client.settle(
            source.session, consumer: DeadLetterSource.consumer, letter.number...letter.number)
        source.handle.markDirty()
    }

    /// A queue that a letter was published to does not have it.
    private func notTaken(_ letter: Letter) {
        noteIncomplete(letter)
        answered(letter)
    }

    private func noteIncomplete(_ letter: Letter) {
        source(letter.session, at: letter.group)?.letters[letter.number]?.isIncomplete = true
    }

    // MARK: Time

    /// Tries again what not all queues took, and ends what is not used. The letters stay here meanwhile: given back to
    /// their queue, they would come again behind later ones that are on their way.
    func tick(now: Instant) {
        guard now - lastRetry >= DeadLetterPublisher.retry, !sources.isEmpty || !targets.isEmpty else { return }
        lastRetry = now
        for source in sources.values.sorted(by: { $0.handle.group < $1.handle.group }) {
            let group = source.handle.group
            for number in source.takeRetries() where sources[group] === source {
                source.letters[number]?.open = 1
                source.letters[number]?.isIncomplete = false
                let letter = Letter(group: group, session: source.session, number: number)
                publish(letter, of: source)
                answered(letter)
            }
            let isIdle = source.letters.isEmpty && now - source.lastUse >= PublishTargets.idleLimit
            if isIdle { end(source) }
        }
        targets.endIdle(now: now)
    }

    /// Takes no more letters of the queue; those that are not settled stay there.
    func end(_ source: DeadLetterSource) {
        if sources[source.handle.group] === source { sources[source.handle.group] = nil }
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
