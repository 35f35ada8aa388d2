import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

/// Publish options that are set by message headers:
///
/// - `x-delay`: milliseconds until the message can be delivered, as for RabbitMQ's delayed message exchange. It may be
///   a number of any type, or decimal text. Other values are ignored.
/// - `x-opt-delivery-time`: when the message can be delivered, in milliseconds since 1970, unless it has an `x-delay`.
/// - `x-publisher-name` and `x-publishing-id`: a queue confirms but drops a message whose ID is not above all earlier
///   IDs of that publisher name. A publisher can therefore resend unconfirmed messages, even after a crash. The ID is
///   stored negated, and a negative ID disables deduplication.
extension PublishOptions {
    /// Reads the publish options from the headers.
    ///
    /// - Parameter trace: set to the name of the message's trace, if it has one.
    /// - Parameter ignoresDelay: set if the headers ask for a delay in a form that has no effect.
    /// - Throws: if only one of the publisher name and ID is present, or if they are not a string and an integer.
    init(
        headers scan: PropertyScan, in properties: UnsafeRawBufferPointer, trace: inout String?,
        ignoresDelay: inout Bool,
        now: @autoclosure () -> WallTime
    ) throws(Refusal) {
        self.init()
        var name: FieldValue?
        var id: FieldValue?
        var time: HeaderValue?
        func readHeader(_ header: UnsafeRawBufferPointer, _ value: HeaderValue) {
            // Comparing the name's length first skips most unrelated headers cheaply.
            switch header.count {
            case 7 where header.elementsEqual("x-delay".utf8):
                let decoded = value.decoded
                if let delay = decoded?.milliseconds {
                    if delay > 0 { self.delay = UInt64(delay) }
                } else if decoded?.text?.isEmpty == false {
                    ignoresDelay = true
                }
            case 7 where header.elementsEqual("x-trace".utf8): trace = value.traceName
            case 15 where header.elementsEqual("x-publishing-id".utf8): id = value.decoded
            case 16 where header.elementsEqual("x-publisher-name".utf8): name = value.decoded
            case 19 where header.elementsEqual("x-opt-delivery-time".utf8): time = value
            default: break
            }
        }
        do { try scan.forEachHeader(in: properties, readHeader) } catch { throw .malformed(error.text) }
        if let time, delay == nil {
            delay = time.decoded?.delay(from: now())
            ignoresDelay = time.decoded?.isMalformedDeliveryTime ?? true
        }
        guard name != nil || id != nil else { return }
        // A negative ID is the stored form: the client is republishing a delivered message with its headers.
        if name?.text != nil, let number = id?.integer, number < 0 { return }
        guard let name = name?.text, let number = id?.integer, number >= 0 else {
            throw .invalid(
                "invalid message: 'x-publisher-name' must be a string and 'x-publishing-id' an integer")
        }
        publishingID = PublishingID(
            publisher: Bytes(name).withUnsafeBytes { StableHash.hash($0) }, number: UInt64(number))
    }

    /// Makes a full queue accept a delayed message whose publisher would not learn of a refusal. The queue may have
    /// room when the message is due. Queues skip the length check for a delayed message with `isKept`.
    mutating func exemptDelayedFromLimit() {
        if delay != nil { isKept = true }
    }
}
