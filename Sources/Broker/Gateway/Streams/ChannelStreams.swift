package import Primitives

/// The publishers and subscriptions of a client of the stream protocol, as its channel sees them. They handle chunks
/// instead of messages, so they use neither `Publisher` nor `SubscriptionTable`.
package protocol ChannelStreams: AnyObject {
    var traffic: MessageTraffic { get }
    var unconfirmed: Int { get }
    var publisherCount: Int { get }
    var consumerCount: Int { get }
    var publisherSnapshots: [StreamPublisherSnapshot] { get }
    var consumerSnapshots: [ConsumerSnapshot] { get }
    func consumes(_ stream: GroupID) -> Bool
    /// Ends the publishers and subscriptions that the user's permissions no longer allow.
    func endForbidden()
    func end()
}
