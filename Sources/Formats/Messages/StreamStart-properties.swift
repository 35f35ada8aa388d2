package import AMQP
package import AMQP10

// How Warren's shovels and servers exchange a `StreamStart` in the properties of `attach`.
extension StreamStart {
    /// A shovel sends `SubscriptionOptions.knownStream` under this name, and only then gets an answer.
    package static let streamProperty = "warren:stream"
    /// The name under which a shovel sends `SubscriptionOptions.link`.
    package static let linkProperty = "warren:link"
    private static let offsetProperty = "warren:offset"

    package var linkProperties: [AMQP10Value.Pair] {
        [.init(.symbol(Self.streamProperty), .ulong(stream)), .init(.symbol(Self.offsetProperty), .ulong(offset))]
    }

    package init?(linkProperties: [AMQP10Value.Pair]) {
        guard case .ulong(let stream)? = linkProperties[key: Self.streamProperty],
            case .ulong(let offset)? = linkProperties[key: Self.offsetProperty]
        else { return nil }
        self.init(stream: stream, offset: offset)
    }
}
