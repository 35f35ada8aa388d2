struct PublishAddress {
    var exchange: String
    var key: String
    /// Whether the address is a JMS topic, where an unroutable message is not an error.
    var isTopic = false
}
