import Primitives

/// The state of routing one `MQTTOffer`. It exists only while that command is applied.
struct OfferRouting: Sendable {
    private let offer: MQTTOffer
    /// The recipients that match and have not taken the message.
    private var refusers: [UInt64] = []
    private var isTaken = false

    init(_ offer: MQTTOffer) { self.offer = offer }

    /// Removes the matches that the offer is not addressed to.
    mutating func address(_ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes]) {
        if offer.recipient != MQTTOffer.everyone {
            OfferRouting.remove(&sessions, &filters) { [offer] in $0 != offer.recipient }
        }
        refusers = sessions.map(\.session) + filters.map(MQTTOffer.recipient(sharing:))
    }

    /// Given the matches that have room, removes those that must not take the message now.
    mutating func admit(_ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes]) {
        OfferRouting.remove(&sessions, &filters, where: offer.lagging.contains)
        let takers = Set(sessions.map(\.session) + filters.map(MQTTOffer.recipient(sharing:)))
        refusers.removeAll(where: takers.contains)
        if refusers.count > MQTTOffer.recipientLimit { (sessions, filters, refusers) = ([], [], [MQTTOffer.everyone]) }
        isTaken = !sessions.isEmpty || !filters.isEmpty
    }

    var refusal: MQTTStoreOutcome? { refusers.isEmpty ? nil : .refused(by: refusers, isTaken: isTaken) }

    private static func remove(
        _ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes], where isRemoved: (UInt64) -> Bool
    ) {
        sessions.removeAll { isRemoved($0.session) }
        filters.removeAll { isRemoved(MQTTOffer.recipient(sharing: $0)) }
    }
}
