/// Where a message is published.
struct PublishAddress {
    var exchange: String
    var key: String
    /// The client publishes to a JMS topic, where it is no error that nobody subscribes.
    var isTopic = false
}
