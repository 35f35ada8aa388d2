import AMQP

/// Reports the messages of one channel to a ``MessageLedger``. It sees all frames from the node, including those that a
/// fault hides from the client.
struct ChannelMessages {
    /// The number of publishes so far that expect a confirm or a commit.
    private var count: UInt64 = 0
    private var unanswered = OpenTags<MessageLedger.Publish>()
    /// The number of the last publish that the commit in progress covers.
    private var committed: UInt64 = 0
    private var sending: (publish: MessageLedger.Publish, reader: ContentReader, expectsAnswer: Bool)?
    private var receiving: ContentReader?

    mutating func beginPublish(_ publish: MessageLedger.Publish?, expectsAnswer: Bool) {
        if expectsAnswer { count += 1 }
        sending = publish.map { ($0, ContentReader(route: $0.route, findsTerms: true), expectsAnswer) }
    }

    mutating func beginDelivery(by route: Int?) {
        receiving = route.map { ContentReader(route: $0, findsTerms: false) }
    }

    mutating func clientSent(
        _ type: FrameType, _ payload: UnsafeRawBufferPointer, isLost: Bool, to ledger: MessageLedger
    ) {
        if isLost { sending?.publish.isDiscarded = true }
        guard let fingerprint = sending?.reader.read(type, payload) else { return }
        sending?.publish.fingerprint = fingerprint
        endPublish(to: ledger)
    }

    private mutating func endPublish(to ledger: MessageLedger) {
        guard let (publish, _, expectsAnswer) = sending.take() else { return }
        if ledger.published(publish, expectsAnswer: expectsAnswer) { unanswered.insert(publish, at: count) }
    }

    mutating func nodeSent(_ type: FrameType, _ payload: UnsafeRawBufferPointer, to ledger: MessageLedger) {
        guard let fingerprint = receiving?.read(type, payload) else { return }
        receiving = nil
        ledger.received(fingerprint)
    }

    mutating func confirm(_ tag: UInt64, multiple: Bool, to ledger: MessageLedger) {
        unanswered.settle(tag, multiple: multiple, ledger.confirmed)
    }

    mutating func refuse(_ tag: UInt64, multiple: Bool, to ledger: MessageLedger, at now: Double) {
        unanswered.settle(tag, multiple: multiple) { ledger.refused($0, at: now) }
    }

    mutating func beginCommit() { committed = count }

    mutating func endCommit(to ledger: MessageLedger) {
        if committed > 0 { confirm(committed, multiple: true, to: ledger) }
    }

    mutating func rollBack(to ledger: MessageLedger) { unanswered.settle(0, multiple: true) { _ in ledger.forget(1) } }

    mutating func close(to ledger: MessageLedger, at now: Double) {
        sending?.publish.isDiscarded = true
        endPublish(to: ledger)
        if unanswered.count > 0 { ledger.abandon(Array(unanswered.open.values), at: now) }
        self = ChannelMessages()
    }
}
