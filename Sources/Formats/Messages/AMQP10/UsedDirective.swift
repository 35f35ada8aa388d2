import AMQP
import AMQP10
import Primitives

/// A number in a publisher's own sections that the broker has acted on, and that it delivers negated.
///
/// The broker's markers are annotations, which a consumer may drop when it republishes a message. With its original
/// `x-publishing-id`, the message would then look like a retry by the publisher, and be dropped as a duplicate.
struct UsedDirective {
    private let name: StaticString

    /// - Parameter brokerAnnotations: the annotations for the broker's headers.
    static func publishingID(in brokerAnnotations: [AMQP10Value.Pair]) -> UsedDirective? {
        brokerAnnotations[key: "x-publishing-id"]?.integer ?? 0 < 0 ? UsedDirective(name: "x-publishing-id") : nil
    }

    /// Negating the delay shows that a positive `x-opt-delivery-delay` on a republished message asks for a new delay.
    static func delay(in brokerAnnotations: [AMQP10Value.Pair]) -> UsedDirective? {
        brokerAnnotations[key: "x-delay"]?.integer ?? 0 < 0 ? UsedDirective(name: "x-opt-delivery-delay") : nil
    }

    /// Returns the value for a consumer, or nil if the pair stays unchanged.
    func negated(_ key: EncodedValue, _ value: EncodedValue) -> AMQP10Value? {
        guard key.contents?.elementsEqual(name.bytes) == true,
            let number = (try? value.decoded()).flatMap({ FieldValue($0).integer }), number >= 0
        else { return nil }
        return .long(number == 0 ? .min : -number)
    }

    /// Appends the section with the negated number.
    ///
    /// - Returns: false, without appending anything, if the section stays unchanged.
    func appendApplicationProperties(_ properties: EncodedValue, to writer: inout ByteWriter) -> Bool {
        var isAffected = false
        try? properties.forEachPair { if negated($0, $1) != nil { isAffected = true } }
        guard isAffected else { return false }
        writer.writeAMQP10Descriptor(.applicationProperties)
        let map = writer.beginAMQP10Map()
        var count = 0
        try? properties.forEachPair { key, value in
            writer.write(key.bytes)
            if let number = negated(key, value) { writer.writeAMQP10(number) } else { writer.write(value.bytes) }
            count += 2
        }
        writer.endAMQP10(map, itemCount: count)
        return true
    }
}
