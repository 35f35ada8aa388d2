import AMQP

/// Reports the messages of one channel to a ``MessageLedger``. It sees all frames from the node, including those that a
/// fault hides from the client.
struct ChannelMessages {
    /// The number of publishes so far that expect a confirm or a commit.
    private var count: UInt64 = 0
    private var unanswered = UnsettledTags<MessageLedger.Publish>()
    private var lastPublishInCommit: UInt64 = 0
    private var currentPublish: (publish: MessageLedger.Publish, reader: ContentReader, expectsAnswer: Bool)?
    private var currentDelivery: ContentReader?

    mutating func beginPublish(_ publish: MessageLedger.Publish?, expectsAnswer: Bool) {
        if expectsAnswer { count += 1 }
        currentPublish = publish.map { ($0, ContentReader(route: $0.route, findsTerms: true), expectsAnswer) }
    }

    mutating func beginDelivery(by route: Int?) {
        currentDelivery = route.map { ContentReader(route: $0, findsTerms: false) }
    }

    mutating func clientSent(
        _ type: FrameType, _ payload: UnsafeRawBufferPointer, isLost: Bool, to ledger: MessageLedger
    ) {
        if isLost { currentPublish?.publish.isDiscarded = true }
        guard let fingerprint = currentPublish?.reader.read(type, payload) else { return }
        currentPublish?.publish.fingerprint = fingerprint
        endPublish(to: ledger)
    }

    private mutating func endPublish(to ledger: MessageLedger) {
        guard let (publish, _, expectsAnswer) = currentPublish.take() else { return }
        if ledger.published(publish, expectsAnswer: expectsAnswer) { unanswered.insert(publish, at: count) }
    }

    mutating func nodeSent(_ type: FrameType, _ payload: UnsafeRawBufferPointer, to ledger: MessageLedger) {
        guard let fingerprint = currentDelivery?.read(type, payload) else { return }
        currentDelivery = nil
        ledger.received(fingerprint)
    }

    mutating func confirm(_ tag: UInt64, multiple: Bool, to ledger: MessageLedger) {
        unanswered.settle(tag, multiple: multiple, ledger.confirmed)
    }

    mutating func refuse(_ tag: UInt64, multiple: Bool, to ledger: MessageLedger, at now: Double) {
        unanswered.settle(tag, multiple: multiple) { ledger.refused($0, at: now) }
    }

    mutating func beginCommit() { lastPublishInCommit = count }

    mutating func endCommit(to ledger: MessageLedger) {
        if lastPublishInCommit > 0 { confirm(lastPublishInCommit, multiple: true, to: ledger) }
    }

    mutating func rollBack(to ledger: MessageLedger) { unanswered.settle(0, multiple: true) { _ in ledger.forget(1) } }

    mutating func close(to ledger: MessageLedger, at now: Double) {
        currentPublish?.publish.isDiscarded = true
        endPublish(to: ledger)
        if unanswered.count > 0 { ledger.abandon(Array(unanswered.open.values), at: now) }
        self = ChannelMessages()
    }
}
