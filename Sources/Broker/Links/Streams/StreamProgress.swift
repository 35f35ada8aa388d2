import AMQP
import Gateway
import Logging
import Primitives

/// Tracks a shovel's position in its source, if that is a stream. A stream does not redeliver and keeps no position for
/// a consumer, so the shovel has to name the offset at which it continues.
///
/// A *pass* is one read through one stream. The *landmark* is a known record that the shovel reads again on each
/// connection, to verify that the stream has not been replaced.
final class StreamProgress {
    /// A first subscription within this time uses the definition's start. A later one would skip records.
    private static let firstSubscriptionWindow = Interval.seconds(5)
    /// How long a broker may take to deliver the landmark. The second connection in a row waits twice as long.
    private static let landmarkTimeout = Interval.seconds(4)

    private let id: LinkID
    private let source: StreamSource
    private let epoch: UInt64
    private let context: LinkContext
    private let checkpointer: PositionCheckpointer
    private let gaps: StreamGaps
    private let startedAt: Instant
    private let startWallTime: WallTime
    /// The most records that the shovel moves beyond its stored position, in addition to its prefetch count.
    private let maxUnsaved: Int
    /// The sum of `maxUnsaved` and the prefetch count.
    private let maxRepeats: UInt16
    /// Nil for a queue, and until the source has been asked what it is.
    private var position: StreamPosition?
    /// Whether the next subscription may use the definition's start unchanged.
    private var isFirstSubscription: Bool
    /// The source has refused an offset, although its messages carry one.
    private var refusesOffsets = false

    private struct ConsumerState {
        weak var connection: (any EndConnection)?
        /// Whether the consumer began at the definition's start, within `firstSubscriptionWindow`.
        var beganAtStart = false
        var isQueue = false
        /// The source has been asked whether it is a stream, and has neither answered nor delivered.
        var isUndecided = false
        /// The record that has to arrive first, and when the link began to wait for it.
        var landmark: (record: StreamRecord, since: Instant)?
        var expectedOffset: Int64?
        /// The first record of a pass. It becomes the position once nothing is known to be missing before it.
        var first: StreamRecord?
        /// Whether the consumer has reached `StreamGaps.blockedOffsets`, and drops its deliveries.
        var isBlocked = false
        var unacknowledged = Ring<(tag: UInt64, record: StreamRecord)>()
        /// How many more deliveries the target may have stored already.
        var possibleRepeats = 0
    }

    private var consumerState = ConsumerState()
    private var landmarkTimeouts: UInt64 = 0

    /// Nil if the source cannot be a stream. Calls `advance` when `blocksPublishing` or `isSaved` may have changed.
    init?(
        _ id: LinkID, _ options: LinkOptions, token: UInt64, epoch: UInt64, _ context: LinkContext,
        advance: @escaping () -> Void
    ) {
        guard let source = options.streamSource else { return nil }
        self.id = id
        self.source = source
        self.epoch = epoch
        self.context = context
        startedAt = context.now
        startWallTime = context.gateway.node.clusterTime
        maxUnsaved = max(1, min(2_048, Int(UInt16.max - options.prefetch)))
        maxRepeats = UInt16(clamping: Int(options.prefetch) + maxUnsaved)
        checkpointer = PositionCheckpointer(token: token, epoch: epoch, context)
        gaps = StreamGaps(id, source, context)
        position = checkpointer.load(for: source)
        isFirstSubscription = position == nil
        if !isStream && source.isDeclaredAsStream { position = startingPosition() }
        checkpointer.onSaved = advance
        gaps.onChecked = { [weak self] in
            self?.setInitialPosition()
            advance()
        }
    }

    var isStream: Bool { position?.isTentative == false }
    /// Whether the source is a Warren stream, whose records a Warren target recognizes.
    var hasMessageIdentities: Bool { position?.stream ?? 0 != 0 }
    var isUndecided: Bool { consumerState.isUndecided }
    var isSaved: Bool { position == checkpointer.saved && !isUndecided }
    /// Whether the start of this pass is not stored yet, so that another runner could not resume it.
    var isStarting: Bool {
        guard let position else { return false }
        return checkpointer.saved?.pass != position.pass || (position.next != nil && checkpointer.saved?.next == nil)
    }
    /// Whether nothing may be published until the position is stored, or a gap is explained.
    var blocksPublishing: Bool { isStarting || gaps.isChecking || checkpointer.unsavedCount >= maxUnsaved }

    /// The most records that another runner may resend, which the target must remember; nil if they have no identity.
    var repeatLimit: UInt16? { hasMessageIdentities ? maxRepeats : nil }

    private func startingPosition(isTentative: Bool = false) -> StreamPosition {
        // The extra second allows for the difference between the brokers' clocks.
        let now = startWallTime.milliseconds
        let since = source.startAgeMilliseconds.map { (now - min(now, $0 + 1_000)) / 1_000 }
        return StreamPosition(
            source: source.digest, filter: source.filter, epoch: epoch, pass: context.gateway.randomNumber(),
            since: since, isTentative: isTentative)
    }

    // MARK: Subscribing

    func resume(_ arguments: inout FieldTable) {
        endReading()
        consumerState.beganAtStart =
            isFirstSubscription && context.now - startedAt < StreamProgress.firstSubscriptionWindow
        isFirstSubscription = false
        arguments[LinkFrame.streamArgument] = .int64(Int64(bitPattern: position?.stream ?? 0))
        guard let position, isStream else { return }
        if position.stream == 0, let landmark = position.landmark {
            arguments[StreamSource.offsetKey] = .int64(landmark.offset)
            consumerState.landmark = (landmark, context.now)
        } else if let next = position.next {
            arguments[StreamSource.offsetKey] = .int64(next)
        } else if let since = position.since, !consumerState.beganAtStart {
            arguments[StreamSource.offsetKey] = .timestamp(since)
        }
    }

    /// The source has accepted the consumer. This may fail the connection, to subscribe again at another position.
    func consumerStarted(on connection: any EndConnection) {
        consumerState.connection = connection
        consumerState.possibleRepeats = Int(maxRepeats)
        consumerState.landmark?.since = context.now
        switch connection.streamStart {
        case nil:
            guard hasMessageIdentities else { break }
            position?.stream = 0
            return connection.fail("the source no longer identifies its stream, so the position is checked")
        case let start? where start.stream == 0:
            consumerState.isQueue = true
            consumerState.landmark = nil
            position = nil
        case let start?:
            guard isStream || adoptAsStream(on: connection) else { return }
            if hasMessageIdentities && position?.stream != start.stream {
                warn("the shovel's stream was replaced, so it reads the new one from its first record")
                beginPass(at: nil)
            }
            // Adopt the stream's ID only after the landmark has verified that the position belongs to this stream.
            if consumerState.landmark == nil { position?.stream = start.stream }
            if position?.next == nil { position?.next = Int64(clamping: start.offset) }
        }
        consumerState.expectedOffset = position?.next.flatMap { $0 > 0 ? $0 : nil }
        save()
    }

    /// Asks a source of unknown type whether it is a stream. Waiting for the first delivery is not enough: after a
    /// failover, the next runner would skip the records that were written in the meantime.
    func detect(_ queue: String, on connection: any EndConnection, then advance: @escaping () -> Void) {
        guard !isStream, !consumerState.isQueue, !refusesOffsets, consumerState.connection === connection else {
            return
        }
        consumerState.isUndecided = true
        connection.detectStream(queue) { [self] answer in
            guard consumerState.isUndecided else { return }
            consumerState.isUndecided = false
            switch answer {
            case true?: if !isStream && !adoptAsStream(on: connection) { return advance() }
            case false?: position = nil
            case nil: position = position ?? startingPosition(isTentative: true)
            }
            save()
            advance()
        }
    }

    /// Treats the source as a stream. Returns false, and fails the connection, if the consumer began too late.
    private func adoptAsStream(on connection: any EndConnection) -> Bool {
        position = position ?? startingPosition()
        position?.isTentative = false
        if !consumerState.beganAtStart {
            connection.fail("the source is a stream, so it is read again from the shovel's start")
        }
        return consumerState.beganAtStart
    }

    private func beginPass(at offset: Int64?) {
        position = startingPosition()
        position?.since = nil
        position?.next = offset
        landmarkTimeouts = 0
        gaps.blockedOffsets = nil
    }

    private func restartFromFirstRecord(on connection: any EndConnection) {
        beginPass(at: 0)
        connection.fail("the stream no longer has the shovel's last record, so it is read from its first one")
    }

    func sourceFailed(_ reason: String) {
        // RabbitMQ refuses the offset argument for a queue, whose messages have offsets if they came from a stream.
        if !source.isDeclaredAsStream && consumerState.connection == nil
            && reason.firstRange(of: StreamSource.offsetKey) != nil
        {
            position = nil
            refusesOffsets = true
        }
        endReading()
    }

    func endReading() {
        consumerState = ConsumerState()
        gaps.reset()
    }

    // MARK: Records

    /// Notes a batch of deliveries, and removes the landmark if it was moved before. False if it fails the connection.
    func handle(_ messages: inout [LinkMessage], from connection: any EndConnection) -> Bool {
        guard !consumerState.isQueue, let head = messages.first else { return true }
        consumerState.isUndecided = false
        guard head.identity == nil, !refusesOffsets, let first = StreamRecord(head) else {
            consumerState.isQueue = true
            consumerState.landmark = nil
            position = nil
            return true
        }
        guard isStream || adoptAsStream(on: connection) else { return false }
        if let (landmark, _) = consumerState.landmark.take() {
            guard first == landmark else {
                restartFromFirstRecord(on: connection)
                return false
            }
            landmarkTimeouts = 0
            position?.stream = connection.streamStart?.stream ?? 0
            if first.offset < position?.next ?? 0 {
                connection.acknowledge(through: messages.removeFirst().deliveryTag)
            }
        } else if position?.landmark == nil && consumerState.first == nil && !consumerState.isBlocked {
            consumerState.first = first
        }
        dropBlocked(&messages)
        if consumerState.expectedOffset == nil, position?.landmark == nil, !messages.isEmpty, let start {
            gaps.note(from: start, to: first.offset, on: connection)
        }
        let pass = hasMessageIdentities ? position?.pass : nil
        for index in messages.indices {
            guard let record = StreamRecord(messages[index]) else { continue }
            if let expectedOffset = consumerState.expectedOffset {
                gaps.note(from: .offset(expectedOffset), to: record.offset, on: connection)
            }
            consumerState.expectedOffset = record.offset + 1
            consumerState.unacknowledged.append((messages[index].deliveryTag, record))
            guard let pass else { continue }
            messages[index].identity = pass &+ UInt64(record.offset)
            messages[index].mayBeStored = consumerState.possibleRepeats > 0
            consumerState.possibleRepeats -= 1
        }
        setInitialPosition()
        return true
    }

    private var start: StreamGaps.Start? {
        position?.next.map { .offset($0) } ?? position?.since.map { .time($0) } ?? source.fixedStart
    }

    private func setInitialPosition() {
        if !gaps.isChecking, let first = consumerState.first.take() {
            position?.next = first.offset
            position?.landmark = first
        }
        save()
    }

    private func dropBlocked(_ messages: inout [LinkMessage]) {
        guard let end = gaps.blockedOffsets?.upperBound,
            let index = messages.firstIndex(where: { StreamRecord($0)?.offset ?? end >= end })
        else { return }
        messages.removeSubrange(index...)
        consumerState.isBlocked = true
        if consumerState.first?.offset ?? end >= end { consumerState.first = nil }
    }

    /// Advances the position, because the target has confirmed the deliveries up to this tag.
    func acknowledged(through tag: UInt64) {
        while let (deliveryTag, record) = consumerState.unacknowledged.first, deliveryTag <= tag {
            consumerState.unacknowledged.popFirst()
            position?.next = record.offset + 1
            position?.landmark = record
            checkpointer.unsavedCount += 1
        }
        save()
    }

    private func warn(_ text: String) { context.gateway.logger.warning("\(text)", metadata: id.metadata) }

    // MARK: Time

    /// - Parameter isStopping: whether the link only waits for `isSaved`.
    func save(isStopping: Bool = false) {
        checkpointer.save(position, isUrgent: isStopping || isStarting || checkpointer.unsavedCount > maxUnsaved / 2)
    }

    /// - Parameters:
    ///   - connection: the connection to the source, if there is one.
    ///   - takesMessages: whether a delivery could arrive now.
    func tick(_ connection: (any EndConnection)?, takesMessages: Bool) {
        if checkpointer.isOutdated, let storedPosition = checkpointer.load(for: source) {
            position = storedPosition
            isFirstSubscription = false
            connection?.fail("another node has moved the shovel's position in the meantime")
        }
        save()
        gaps.tick()
        if consumerState.isBlocked, consumerState.unacknowledged.isEmpty, let reason = gaps.blockingReason {
            connection?.fail(reason)
        }
        guard let connection = consumerState.connection, let (_, since) = consumerState.landmark else { return }
        guard takesMessages, connection.partialBytes == 0 else {
            consumerState.landmark?.since = context.now
            return
        }
        guard context.now - since > StreamProgress.landmarkTimeout * (landmarkTimeouts + 1) else { return }
        // Retry once: silence can mean that the offset is beyond the end of a new stream, or only a slow broker.
        landmarkTimeouts += 1
        if landmarkTimeouts > 1 { return restartFromFirstRecord(on: connection) }
        connection.fail("the stream has not delivered the shovel's last record again")
    }
}
